/**
 * A rolling upgrade across a change of the message format stalls instead of losing the records.
 * `tools/upgrade-test` plays the same with a real earlier version.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import {
  frame,
  HELLO,
  PEER_PREFACE,
  REFUSED,
} from '../../../src/extensions/peers/transport/frame.ts';
import { MISMATCHES } from '../../../src/extensions/peers/transport/transport.ts';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import {
  logLines,
  startInProcess,
  startInProcessWithForwardAuth,
} from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';
import { systemClockWith } from '../../support/time/system-clock-with.ts';

const OTHER_FORMAT = /127\.0\.0\.1:\d+ uses a different message format/;

interface OldPeer extends Disposable {
  readonly address: string;
  /** The number of connections so far. */
  connections: number;
  /** While this is set, the peer closes connections without a response. */
  isSilent: boolean;
  /** The time until the peer responds. */
  delayMs: number;
  stop(): void;
}

/** Refuses each greeting for its format, as every version with another format does. */
async function startOldPeer(): Promise<OldPeer> {
  const refusal = frame(REFUSED, Uint8Array.of(MISMATCHES.indexOf('version')));
  const server = createServer((socket) => {
    peer.connections++;
    socket.on('error', () => {});
    const respond = (): void => void (peer.isSilent ? socket.end() : socket.end(refusal));
    socket.once('data', () => setTimeout(respond, peer.delayMs));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');

  const stop = (): void => void server.close();
  const peer: OldPeer = {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    connections: 0,
    isSilent: false,
    delayMs: 0,
    stop,
    [Symbol.dispose]: stop,
  };
  return peer;
}

async function freeAddress(): Promise<string> {
  return `127.0.0.1:${await freePort()}`;
}

/** Without a timeout of 0, every instance with a listed peer that fails would wait at first. */
async function configWith(hosts: readonly string[], listen?: string) {
  const peers = { listen: listen ?? (await freeAddress()), discovery: { hosts } };
  return { routes: [{ respond: {} }], startupTimeout: 0, peers };
}

async function isReady({ adminPort }: RunningApp): Promise<boolean> {
  return (await request({ port: adminPort, path: '/readyz' })).status === 200;
}

function becomesReady(app: RunningApp): Promise<unknown> {
  return eventually('the instance is ready', () => isReady(app));
}

async function assertWaits({ adminPort }: RunningApp): Promise<void> {
  const reply = await request({ port: adminPort, path: '/readyz' });
  assert.equal(reply.status, 503);
  assert.match(reply.text(), OTHER_FORMAT);
}

async function block({ adminPort }: RunningApp): Promise<void> {
  const put = { method: 'PUT', headers: { 'Content-Type': 'application/json' }, body: '{}' };
  await eventually('the block is stored', async () => {
    const reply = await request({ port: adminPort, path: '/v1/blocked/192.0.2.7', ...put });
    return reply.status < 300;
  });
}

function hasLogged(app: RunningApp, message: RegExp): boolean {
  return logLines(app).some(({ msg }) => message.test(String(msg)));
}

// A new instance waits only two seconds for its peers. If these tests overlapped, the starts of
// their instances could block the event loop for longer than that.
describe('a new instance beside peers with another message format', () => {
  it('says so, and outlasts the default timeout until these peers have stopped', async () => {
    let skippedMs = 0;
    const clock = systemClockWith({ monotonic: () => systemClock.monotonic() + skippedMs });
    using old = await startOldPeer();
    const config = { ...(await configWith([old.address])), startupTimeout: undefined };
    await using app = await startInProcess(config, clock);

    await eventually('the log has the next step', () =>
      logLines(app).some(
        ({ reason, hint }) => OTHER_FORMAT.test(String(reason)) && /CHANGELOG/.test(String(hint)),
      ),
    );
    skippedMs = 3_600_000;
    await request({ port: app.adminPort, method: 'POST', path: '/v1/reload' });
    await assertWaits(app);

    old.stop();
    await becomesReady(app);
    await eventually('the loss is logged', () => hasLogged(app, /without their records/));
  });

  it('stays unready while such a peer is silent, until it is no longer listed', async () => {
    using old = await startOldPeer();
    const file = join(temporaryFolder('peers'), 'peers.txt');
    writeFileSync(file, old.address);
    const config = await configWith([]);
    await using app = await startInProcess({
      ...config,
      peers: { ...config.peers, discovery: { file } },
    });

    old.isSilent = true;
    old.connections = 0;
    // A request fails after two connections, so the third connection follows a failure.
    await eventually('a request has failed', () => old.connections > 2);
    await assertWaits(app);

    writeFileSync(file, config.peers.listen);
    await becomesReady(app);
  });

  it('stays unready if a proxy asks it by forward auth', async () => {
    using old = await startOldPeer();
    await using app = await startInProcessWithForwardAuth(await configWith([old.address]));
    await assertWaits(app);
  });

  it('stays unready beside another new instance, also after a change of a record', async () => {
    using old = await startOldPeer();
    const hosts = [old.address, await freeAddress(), await freeAddress()];
    await using first = await startInProcess(await configWith(hosts, hosts[1]));
    await using second = await startInProcess(await configWith(hosts, hosts[2]));

    await block(first);
    await assertWaits(first);
    await assertWaits(second);
  });

  it('stays unready beside a new instance that has not met these peers', async () => {
    using old = await startOldPeer();
    // The empty sync with the other new instance is complete before the refusal arrives.
    old.delayMs = 300;
    const address = await freeAddress();
    await using _first = await startInProcess(await configWith([address], address));
    await using second = await startInProcess({
      ...(await configWith([address, old.address])),
      startupTimeout: '1h',
    });
    await assertWaits(second);
  });

  it('is ready if its data directory has records, and logs the mixed fleet', async () => {
    using old = await startOldPeer();
    const data = temporaryFolder('data');
    const admin = { listen: await freeAddress() };
    const config = { ...(await configWith([old.address])), data, admin, startupTimeout: '1h' };
    {
      await using alone = await startInProcess({ ...config, peers: undefined });
      await block(alone);
    }

    await using app = await startInProcess(config);
    await becomesReady(app);
    assert.ok(hasLogged(app, /a peer uses a different message format/));
  });

  it('stays unready with Redis only while Redis has no records', async () => {
    await using server = await startRedis();
    using old = await startOldPeer();
    const redis = { url: server.url };
    await using app = await startInProcess({ ...(await configWith([old.address])), redis });
    await eventually('it waits', () => assertWaits(app).then(() => true));

    await using writer = await startInProcess({ routes: [{ respond: {} }], redis });
    await block(writer);
    await becomesReady(app);
  });
});

it('a first install is ready although an unlisted program greets it in another format', async () => {
  const address = await freeAddress();
  const starting = startInProcess(await configWith([address, await freeAddress()], address));
  const greeting = Buffer.concat([PEER_PREFACE, frame(HELLO, Buffer.alloc(46, 0xe1))]);
  await eventually('the greeting is refused', async () => {
    const socket = connect(Number(address.split(':')[1]), '127.0.0.1').end(greeting);
    const [reply] = await once(socket, 'data');
    return reply[0] === REFUSED;
  });

  await using app = await starting;
  assert.ok(await isReady(app));
  assert.ok(hasLogged(app, /a peer uses a different message format/));
});
