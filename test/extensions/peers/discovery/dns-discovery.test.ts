/**
 * DNS discovery with the resolver of the system. Its files in /etc are replaced in a separate mount
 * namespace.
 */
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { TestContext } from 'node:test';
import { it } from 'node:test';
import { systemClock } from '../../../../src/base/clock.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { DnsDiscovery } from '../../../../src/extensions/peers/discovery/dns-discovery.ts';
import { withoutLinux, withoutRoot } from '../../../support/machine/machine.ts';
import { temporaryFolder } from '../../../support/machine/temporary-folder.ts';
import { DnsServer, NAME_SERVER } from '../../../support/stand-ins/dns-server.ts';
import { errorLogOf } from '../../../support/stand-ins/error-log.ts';
import { eventually } from '../../../support/time/eventually.ts';

const PROCESS = join(import.meta.dirname, 'dns-process.ts');

function withoutNamespaces(): string | false {
  return spawnSync('unshare', ['-m', 'true']).status === 0 ? false : 'needs mount namespaces';
}
const skip = withoutLinux || withoutRoot || withoutNamespaces();

/** Starts a process with DNS discovery that sees the given files in /etc. */
function startProcess(t: TestContext, name: string, etc: Readonly<Record<string, string>>) {
  const directory = temporaryFolder('dns');
  for (const [file, text] of Object.entries(etc)) writeFileSync(join(directory, file), text);
  // A single write: a lookup between truncating and writing would find an empty file.
  const put = (file: string, text: string): void =>
    writeFileSync(join(directory, file), text.padEnd(etc[file]?.length ?? 0, '\n'), { flag: 'r+' });
  const mounts = Object.keys(etc).map(
    (file) => `mount --bind '${join(directory, file)}' /etc/${file} && `,
  );
  const command = `${mounts.join('')}exec "$@" ${name} 7946`;
  const child = spawn('unshare', ['-m', 'sh', '-c', command, 'sh', process.execPath, PROCESS], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const output: unknown[] = [];
  createInterface(child.stdout).on('line', (line) => output.push(JSON.parse(line)));
  t.after(() => {
    child.kill('SIGKILL');
  });
  const untilLines = (count: number) =>
    eventually(`${count} lines of ${JSON.stringify(output)}`, () => output.length >= count);
  return { output, put, untilLines, child };
}

it('localhost resolves to its addresses, each with the port', async (t) => {
  const discovery = new DnsDiscovery({
    name: 'localhost',
    port: 7946,
    clock: systemClock,
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
  });
  t.after(() => discovery.stop());
  const lists: (readonly string[])[] = [];
  await discovery.start((hosts) => void lists.push(hosts));
  assert.equal(lists.length, 1);
  assert.ok(lists[0]?.includes('127.0.0.1:7946'), String(lists[0]));
  for (const host of lists[0] ?? []) assert.match(host, /^(127\.0\.0\.1|\[::1\]):7946$/);
});

it('a name in /etc/hosts is resolved periodically', { skip }, async (t) => {
  const { output, put, untilLines, child } = startProcess(t, 'sluice-peers.test', {
    hosts:
      '10.1.0.2 sluice-peers.test\n10.1.0.1 sluice-peers.test\n2001:db8::1 sluice-peers.test\n',
    'resolv.conf': '',
  });
  await untilLines(1);
  put('hosts', '10.1.0.3 sluice-peers.test\n');
  await untilLines(2);
  child.stdin.end();
  await untilLines(3);
  assert.deepEqual(output, [
    { hosts: ['10.1.0.1:7946', '10.1.0.2:7946', '[2001:db8::1]:7946'] },
    { hosts: ['10.1.0.3:7946'] },
    { stopped: true },
  ]);
});

it('A and AAAA records are queried, and the last result is kept while the server fails', {
  skip,
}, async (t) => {
  const server = await DnsServer.start(NAME_SERVER);
  t.after(() => server.stop());
  const name = 'sluice-peers.ns.svc.test';
  server.records.set(name, ['10.1.0.1', '2001:db8::2', '10.1.0.2']);
  const { output, untilLines } = startProcess(t, name, {
    hosts: '127.0.0.1 localhost\n',
    'resolv.conf': `nameserver ${NAME_SERVER}\noptions timeout:1 attempts:1\n`,
  });
  await untilLines(1);
  server.records.set(name, ['10.1.0.2', '2001:db8::2', '10.1.0.1']);
  const { queries } = server;
  // A lookup is a pair of queries. If only one of them failed, it would miss some records.
  await eventually('more lookups', () => server.queries > queries + 6 && server.queries % 2 === 0);
  server.fails = true;
  await untilLines(2);
  server.records.delete(name);
  server.fails = false;
  const before = server.queries;
  await eventually('more queries', () => server.queries > before + 6);
  server.records.set(name, ['10.1.0.9']);
  await untilLines(4);
  const all = { hosts: ['10.1.0.1:7946', '10.1.0.2:7946', '[2001:db8::2]:7946'] };
  assert.deepEqual(output, [
    all,
    { log: `peers: DNS lookup of ${name} failed, keeping the last known addresses` },
    { log: `peers: DNS lookup of ${name} succeeded` },
    { hosts: ['10.1.0.9:7946'] },
  ]);
});

it('a name that does not exist causes a warning and does not delay the start', async (t) => {
  const warnings: string[] = [];
  const logger = {
    ...silentLogger,
    warn: (_fields: object, message: string) => void warnings.push(message),
  };
  const discovery = new DnsDiscovery({
    // A name with an empty label fails without a query to a name server.
    name: 'missing..invalid',
    port: 1,
    clock: systemClock,
    logger,
    errors: errorLogOf(logger),
    intervalMs: 20,
  });
  t.after(() => discovery.stop());
  await discovery.start(() => assert.fail('the name has no addresses'));
  await eventually('a warning', () => warnings.length > 0);
  assert.deepEqual(warnings, [
    'peers: DNS lookup of missing..invalid failed, keeping the last known addresses',
  ]);
  assert.match(discovery.failure ?? '', /missing\.\.invalid/, 'the status shows this cause');
});
