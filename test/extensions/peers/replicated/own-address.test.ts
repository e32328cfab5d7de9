/**
 * The address of an instance, if it is not configured: how it is found, and what happens if it is
 * wrong.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { systemClock } from '../../../../src/base/clock.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import type { Address, PeersConfig } from '../../../../src/config/config.ts';
import { loadConfig } from '../../../../src/config/load-config.ts';
import {
  preferredHost,
  warnOfOwnAddress,
} from '../../../../src/extensions/peers/discovery/machine-addresses.ts';
import { ownAddress } from '../../../../src/extensions/peers/discovery/own-address.ts';
import { freePort } from '../../../support/machine/free-port.ts';
import { temporaryFolder } from '../../../support/machine/temporary-folder.ts';
import { createSharing } from '../../../support/peers/create-sharing.ts';
import { systemClockWith } from '../../../support/time/system-clock-with.ts';

const SECRET = 'a secret of these tests';

function peersOf(peers: object): PeersConfig {
  const text = {
    peers: { secret: SECRET, ...peers },
    upstreams: {},
    routes: [{ respond: {} }],
  };
  const result = loadConfig(JSON.stringify(text), 'f', {});
  assert.ok('config' in result && result.config.peers, JSON.stringify(result));
  return result.config.peers;
}

async function found(discovery: object): Promise<Address> {
  return ownAddress(peersOf({ discovery }), systemClock);
}

test('the address of this machine that discovery lists is its own', async () => {
  const own = { host: '127.0.0.1', port: 7946 };
  assert.deepEqual(
    await found({ hosts: ['192.0.2.9:7946', '127.0.0.1:7947', '127.0.0.1:7946'] }),
    own,
  );
  assert.deepEqual(await found({ dns: 'localhost' }), own);
  const directory = temporaryFolder('peers');
  writeFileSync(join(directory, 'peers.txt'), '192.0.2.9:7946\n127.0.0.1:7946\n');
  assert.deepEqual(await found({ file: join(directory, 'peers.txt') }), own);
});

test('otherwise, it is an address that peers may reach, even if discovery fails', async () => {
  for (const discovery of [
    { hosts: [{ host: '203.0.113.9', port: 7946 }] },
    // A name with an empty label fails without a query to a name server.
    { dns: { name: 'none..invalid', port: 7946 } },
    { registry: 'redis' },
  ]) {
    const peers = { ...peersOf({ discovery: { dns: 'a' } }), discovery } as unknown as PeersConfig;
    const { host, port } = await ownAddress(peers, systemClock);
    assert.equal(port, 7946);
    assert.match(host, /^\d+\.\d+\.\d+\.\d+$/);
  }
});

test('the bridges of containers come last, and other private addresses first', () => {
  const [open, inner] = ['198.51.100.1', '172.17.0.1'];
  for (const device of ['docker0', 'br-0123456789ab', 'podman0', 'cni0', 'lxdbr0']) {
    assert.equal(preferredHost([inner, open], [{ host: inner, device }]), open, device);
    assert.equal(preferredHost([inner], [{ host: inner, device }]), inner, device);
  }
  for (const device of ['eth1', 'br0', 'br-ex', 'vmbr0', 'wg0']) {
    assert.equal(preferredHost([open, inner], [{ host: inner, device }]), inner, device);
  }
});

/** Returns the warnings of an instance that registers `host`, on a machine with one network. */
function warningsOf(host: string, eth0 = host, advertise?: string): string {
  const lines: string[] = [];
  const peers = peersOf({ discovery: { dns: 'a' }, advertise });
  const config: PeersConfig = {
    ...peers,
    discovery: { registry: 'etcd', hosts: undefined, file: undefined, dns: undefined },
  };
  warnOfOwnAddress(host, config, [{ host: eth0, device: 'eth0' }], {
    ...silentLogger,
    warn: (fields, message) => void lines.push(`${message} ${JSON.stringify(fields)}`),
  });
  return lines.join();
}

test('a public address causes a warning, unless it is configured', () => {
  const host = '198.51.100.1';
  assert.match(warningsOf(host), /is public.*peers\.advertise/);
  assert.match(warningsOf('2001:db8::1'), /is public/);
  assert.equal(warningsOf(host, host, `${host}:7946`), '');
  for (const other of ['10.0.0.1', '100.64.0.1', 'fd00::1', '127.0.0.1', 'localhost']) {
    assert.equal(warningsOf(other), '');
  }
});

test('a machine that registers loopback because it has only IPv6 names peers.listen', () => {
  assert.match(warningsOf('127.0.0.1', 'fd00::1'), /only over IPv6.*peers\.listen/);
  assert.equal(warningsOf('10.0.0.1', 'fd00::1'), '');
});

let startedInstances = 0;

/**
 * Starts an instance that listens on a port, but has found another address. Returns the errors that
 * it has logged.
 */
async function start(
  t: TestContext,
  port: number,
  address: Address,
  settings: object,
): Promise<readonly string[]> {
  const errors: string[] = [];
  // Peers cannot connect to another port, so the time in which they may do it is skipped.
  let skippedMs = 0;
  const joined = (): void => {
    if (address.port !== port) setImmediate(() => (skippedMs = 5_000));
  };
  // The time of its start distinguishes an instance from another with the same address.
  const startsAt = systemClock.now() + startedInstances++;
  const clock = systemClockWith({
    now: () => startsAt,
    monotonic: () => systemClock.monotonic() + skippedMs,
  });
  const peers = { secret: SECRET, listen: `0.0.0.0:${port}`, ...settings };
  const sharing = await createSharing(peers, address, {
    clock,
    logger: { ...silentLogger, info: joined, error: (_, message) => void errors.push(message) },
  });
  t.after(() => sharing.close());
  await sharing.start(['random-leaders']);
  return errors;
}

test('an instance does not start if peers cannot reach the address that it found', async (t) => {
  const [first, second, closed] = [await freePort(), await freePort(), await freePort()];
  const host = '127.0.0.1';
  const discovery = { hosts: [`${host}:${first}`] };
  assert.deepEqual(await start(t, first, { host, port: first }, { discovery }), []);
  const message = `peers: no peer can connect to ${host}:${closed}, the address of this instance`;
  await assert.rejects(start(t, second, { host, port: closed }, { discovery }), {
    code: 'SLUICE_LISTEN',
    message: `${message} (set peers.advertise to the address at which peers reach this instance)`,
  });
  // A configured address may become reachable later, for example when a firewall opens its port.
  const advertise = `${host}:${closed}`;
  assert.deepEqual(await start(t, second, { host, port: closed }, { discovery, advertise }), [
    message,
  ]);
  assert.deepEqual(await start(t, closed, { host, port: closed }, { discovery }), []);
});

test('an instance does not start if a peer found the same address, as in Docker', async (t) => {
  const [first, second] = [await freePort(), await freePort()];
  const same = { host: '172.17.0.2', port: 7946 };
  const discovery = { hosts: [`127.0.0.1:${first}`] };
  await start(t, first, same, { discovery });
  await assert.rejects(
    start(t, second, same, { discovery }),
    /another instance uses 172.17.0.2:7946, .*peers.advertise/,
  );
});
