/** `sluice top`: in pipes, in a terminal, and without an instance. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { stripVTControlCharacters } from 'node:util';
import { printable } from '../../../src/base/text/printable.ts';
import { topLines } from '../../../src/cli/top/top-table.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { MAIN_FILE, runSluice } from '../../support/instances/gateway-process.ts';
import type { Terminal } from '../../support/instances/terminal.ts';
import { collected, inTerminal } from '../../support/instances/terminal.ts';
import { spawnOwned } from '../../support/machine/child.ts';
import { freePort } from '../../support/machine/free-port.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const TOKEN = 'a-token-long-enough';
const env = { SLUICE_ADMIN_TOKEN: TOKEN };

const ALICE = hashText('alice');

function onceAt({ adminPort }: RunningApp): string[] {
  return ['top', '--once', '--admin', `127.0.0.1:${adminPort}`];
}

describe('sluice top', () => {
  let redis: Redis;
  let upstream: Upstream;
  let gateway: RunningApp;
  let other: RunningApp;
  before(async () => {
    [redis, upstream] = [await startRedis(), await startUpstream()];
    const config = {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0', token: TOKEN },
      redis: { url: redis.url, timeout: PATIENCE },
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app', limits: ['per-client', 'by-path'] }],
      limits: {
        'per-client': { key: 'header:x-api-key|ip', rate: '5/1h' },
        'by-path': { key: 'path', rate: '1000/1h', sharing: 'local', mode: 'shadow' },
      },
    };
    gateway = await startInProcess(config);
    other = await startInProcess(config);
    for (let i = 0; i < 8; i++)
      await request({ port: gateway.port, headers: { 'x-api-key': 'alice' } });
    for (let i = 0; i < 3; i++)
      await request({ port: other.port, headers: { 'x-api-key': 'bob' } });
  });
  after(async () => {
    await Promise.all([gateway[Symbol.asyncDispose](), other[Symbol.asyncDispose]()]);
    await upstream.close();
    await redis.stop();
  });
  const top = (...args: readonly string[]) =>
    runSluice(['top', '--admin', `127.0.0.1:${gateway.adminPort}`, ...args], { env });

  it('--once --no-fleet prints plain lines about one instance', async () => {
    const { code, stdout, stderr } = await top('--once', '--no-fleet');
    assert.deepEqual([code, stderr], [0, '']);
    assert.match(
      stdout,
      new RegExp(
        `^per-client: 5/1h by header:x-api-key\\|ip; last \\d+ s; ` +
          `1 instance \\(this instance only\\)\n` +
          ` +requests +throttled {2}key\n +8 +3 {2}${ALICE}\n`,
      ),
    );
    assert.match(
      stdout,
      /\n\nby-path: 1000\/1h by path, shadow mode; last \d+ s; 1 instance .*; the limit applies to each instance\n {2}requests {2}would throttle {2}key\n {9}8 {15}0 {2}\/\n/,
    );
  });

  it('adds up all instances by default, and shows their number', async () => {
    const { stdout } = await top('--once', '--limit', 'per-client');
    assert.match(
      stdout,
      new RegExp(
        `^per-client: .*; 2 of 2 instances\n.*\n` +
          ` +8 +3 {2}${ALICE}\n +3 +0 {2}${hashText('bob')}\n` +
          ` +upstream time {2}key\n( +[\\d.,]+ m?s {2}sha256=\\S+\n){2}$`,
      ),
    );
  });

  it('covers all instances with --crowd, too', async () => {
    assert.match((await top('--once', '--crowd')).stdout, /^client addresses: .*; 2 of 2 inst/);
    assert.match((await top('--once', '--crowd', '--no-fleet')).stdout, /^client .*; 1 instance /);
  });

  it('--json prints one line per limit, with its sharing and its instances', async () => {
    const { stdout } = await top('--once', '--json');
    const lines = stdout
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
      .map(({ limit, sharing, fleet }) => [limit, sharing, fleet.instances.length]);
    assert.deepEqual(lines, [
      ['per-client', 'redis', 2],
      ['by-path', 'local', 2],
    ]);
  });

  it('--json escapes the control characters in a label', async () => {
    await using app = await startInProcess({
      customers: 'header:x-api-key',
      routes: [{ respond: {}, limits: ['api'] }],
      limits: { api: { key: 'header:x-api-key', rate: '5/1m' } },
    });
    const label = 'a\u009b2J\u202eb';
    await request({
      port: app.adminPort,
      method: 'PUT',
      path: '/v1/customers/ada',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ label }),
    });
    await request({ port: app.port, headers: { 'x-api-key': 'ada' } });

    const { stdout } = await runSluice([...onceAt(app), '--json']);

    assert.equal(JSON.parse(stdout).requested[0].label, label);
    assert.doesNotMatch(stdout, /[\u009b\u202e]/);
  });

  it('shows this instance if there are no others, and says so', async () => {
    await using alone = await startInProcess({
      routes: [{ respond: {}, limits: ['per-client'] }],
      limits: { 'per-client': { key: 'ip', rate: '5/1m' } },
    });

    const { code, stdout, stderr } = await runSluice(onceAt(alone));
    assert.deepEqual([code, stderr], [0, '']);
    assert.match(
      stdout,
      /; 1 instance \(this instance knows no others\); the limit applies to each/,
    );
  });

  it('shows this instance if the others cannot be asked, but fails with --fleet', async () => {
    await using ownRedis = await startRedis();
    await using cutOff = await startInProcess({
      redis: { url: ownRedis.url },
      routes: [{ respond: {}, limits: ['per-client', 'per-path'] }],
      limits: {
        'per-client': { key: 'ip', rate: '5/1m' },
        'per-path': { key: 'path', rate: '5/1m' },
      },
    });
    await ownRedis.kill9();

    const { code, stdout, stderr } = await runSluice(onceAt(cutOff));
    assert.equal(code, 0);
    assert.match(stdout, /; 1 instance \(this instance only, because the others cannot be asked/);
    assert.match(stderr, /^sluice: warning: only this instance is shown: .* 503: [^\n]+\n$/);

    const json = await runSluice([...onceAt(cutOff), '--json']);
    assert.equal(json.stdout.trim().split('\n').length, 2);
    assert.match(json.stderr, /only this instance is shown/);
    assert.equal((await runSluice([...onceAt(cutOff), '--fleet'])).code, 1);
  });

  it('does not ask the fleet for more limits than it can publish', async () => {
    const names = Array.from({ length: 70 }, (_, i) => `limit-${i}`);
    await using many = await startInProcess({
      redis: { url: redis.url, timeout: PATIENCE, keyPrefix: 'many' },
      routes: names.map((name) => ({ match: { path: `/${name}` }, respond: {}, limits: [name] })),
      limits: Object.fromEntries(names.map((name) => [name, { key: 'ip', rate: '5/1m' }])),
    });

    assert.match((await runSluice(onceAt(many))).stdout, /; 1 instance \(.*use --limit\)\n/);
    assert.equal((await redis.cli('KEYS', 'many:*top*')).trim(), '');
    const one = await runSluice([...onceAt(many), '--limit', 'limit-69']);
    assert.match(one.stdout, /; 1 of 1 instance\n/);
  });

  it('continues in a pipe until it is stopped, even after an error', async () => {
    await using going = await startInProcess({
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app', limits: ['per-client'] }],
      limits: { 'per-client': { key: 'ip', rate: '5/1m' } },
    });
    const args = [
      MAIN_FILE,
      'top',
      '--interval',
      '200ms',
      '--admin',
      `127.0.0.1:${going.adminPort}`,
    ];
    const child = spawnOwned(process.execPath, args, { stdio: ['ignore', 'pipe', 'pipe'] });
    const out = collected(child.stdout);
    const err = collected(child.stderr);
    await eventually('twice', () => out().split('per-client: ').length > 2);
    await going.stop();
    await eventually('it reports the error', () =>
      /^sluice: http:\S+ cannot be reached: [^\n]+\n/.test(err()),
    );
    child.kill('SIGINT');
    await eventually('it ends', () => child.exitCode === 0);
  });

  const endings: readonly (readonly [how: string, stop: (child: Terminal) => void])[] = [
    ['q', ({ write }) => write('q')],
    ['Ctrl-C', ({ write }) => write('\x03')],
    ['SIGTERM', ({ signal }) => signal('SIGTERM')],
  ];
  for (const [how, stop] of endings) {
    it(`uses the alternate screen of a terminal, and restores it after ${how}`, async () => {
      const admin = `127.0.0.1:${gateway.adminPort}`;
      const terminal = inTerminal(['top', '--admin', admin, '--interval', '200ms'], 12, 60, env);
      try {
        await eventually('two frames', () => terminal.output().split('\x1b[?2026h').length > 2);
        stop(terminal);
        await eventually('the end', () => terminal.code() === 0);
        const output = terminal.output();
        assert.ok(output.startsWith('\x1b[?1049h\x1b[?25l'), 'another screen, no cursor');
        assert.ok(output.endsWith('\x1b[?25h\x1b[?1049l'), 'cursor and screen as before');
        assert.match(output, new RegExp(`8 +3 {2}█+ +${ALICE.slice(0, 20)}`));
        assert.match(output, /2 of 2 instances/, 'even on a narrow screen');
        assert.ok(!output.includes('\x1b[2J'), 'never blank in between');
        const lines = output.split('\x1b[?2026h')[1]?.split('\x1b[K') ?? [];
        assert.ok(lines.length <= 13, 'no more lines than the terminal has');
        for (const line of lines)
          assert.ok(stripVTControlCharacters(line).trim().length < 60, line);
      } finally {
        await terminal.stop();
      }
    });
  }
});

describe('sluice top with an error: one line on stderr', () => {
  const fails = async (
    args: readonly string[],
    code: number,
    message: RegExp,
    environment = {},
  ): Promise<void> => {
    const result = await runInProcess(['top', ...args], {
      env: { SLUICE_ADMIN_TOKEN: '', ...environment },
    });
    assert.deepEqual([result.code, result.stdout], [code, '']);
    assert.match(result.stderr, message);
    assert.equal(result.stderr.split('\n').length, 2);
  };

  it('exits with 1 if the instance is down', async () => {
    const port = await freePort();
    await fails(
      ['--admin', `127.0.0.1:${port}`],
      1,
      /^sluice: http:\S+ cannot be reached: connect ECONNREFUSED /,
    );
  });

  it('exits with 1 if another service responds', async () => {
    await using server = await startUpstream((_request, response) => response.end('<html>'));
    const { port } = server;
    await fails(['--admin', `127.0.0.1:${port}`], 1, /is not the admin listener of Sluice/);
  });

  it('exits with 1 for a missing token, an unknown limit, or an unavailable --fleet', async () => {
    await using gateway = await startInProcess({
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0', token: TOKEN },
      upstreams: { app: { servers: ['http://127.0.0.1:1'] } },
      routes: [{ upstream: 'app', limits: ['per-client'] }],
      limits: { 'per-client': { key: 'ip', rate: '5/1m' } },
    });
    const admin = ['--admin', `127.0.0.1:${gateway.adminPort}`];
    await fails(admin, 1, /^sluice: http:\S+ requires a token: set SLUICE_ADMIN_TOKEN\n$/);
    await fails(
      [...admin, '--limit', 'per-clint'],
      1,
      /unknown limit "per-clint" \(did you mean per-client\?\)/,
      env,
    );
    await fails(
      [...admin, '--fleet'],
      1,
      /responded with 409: this instance is not connected to other instances/,
      env,
    );
  });

  it('exits with 2 if a flag is invalid', async () => {
    await fails(
      ['--interval', 'often'],
      2,
      /^sluice: --interval: at least 200ms \(use a whole number and a unit/,
    );
    await fails(['--interval', '1ms'], 2, /^sluice: --interval: at least 200ms/);
    await fails(['--admin', 'nowhere'], 2, /^sluice: --admin: .*host:port/);
  });
});

describe('names and keys in a terminal', () => {
  it('cannot move the cursor or change colors or text direction', () => {
    assert.equal(printable('a\x1b[31mb\u202ec\r\nd\u0085e\u2028f'), 'a�[31mb�c��d�e�f');
    assert.equal(printable('ключ-日本-🔑'), 'ключ-日本-🔑');
  });

  it('are listed by their units, if requests cost more than one', () => {
    const limit = { name: 'tokens', key: ['ip'], rates: ['9000/1m'], mode: 'enforce' };
    const requested = [{ key: 'often', count: 70 }];
    const used = [
      { key: 'much', count: 8_000 },
      { key: 'often', count: 140 },
    ];
    const lines = topLines(
      limit,
      { limit: 'tokens', seconds: 60, requested, denied: requested, used },
      5,
      undefined,
    );
    assert.deepEqual(
      lines.slice(1).map((line) => line.trim().split(/ +/)),
      [
        ['units', 'throttled', 'key'],
        ['8,000', '0', 'much'],
        ['140', '70', 'often'],
      ],
    );
  });

  it('are also ranked by upstream time, within the lines of the terminal', () => {
    const limit = { name: 'l', key: ['ip'], rates: ['5/1m'], mode: 'enforce' };
    const requested = [...'abcdef'].map((key) => ({ key, count: 70 }));
    const upstreamMs = [
      { key: 'id', name: 'rare\x1b', count: 64_012 },
      { key: 'a', count: 340 },
      { key: 'b', count: 2 },
    ];
    const top = { limit: 'l', seconds: 60, requested, denied: [], used: [], upstreamMs };
    const lines = topLines(limit, top, 5, undefined);
    assert.deepEqual(
      lines.slice(2).map((line) => line.trim().replaceAll(/ +/g, ' ')),
      ['70 0 a', '70 0 b', 'upstream time key', '64.0 s rare�', '340 ms a'],
    );
  });

  it('say that they are from a sample, and name only some of the missing instances', () => {
    const limit = { name: 'l', key: ['ip'], rates: ['5/1m'], mode: 'enforce' };
    const fleet = { instances: [{}, {}], missing: [...'abcdefghij'], sampledFrom: 900 };
    const top = { limit: 'l', seconds: 60, requested: [], denied: [], used: [], fleet };
    assert.match(
      topLines(limit, top, 5, undefined)[0] ?? '',
      /; sample of 2 of 900 instances \(no response: a, b, c, d, e, f, g, h and 2 more\)$/,
    );
  });

  it('are cut to the width of the terminal', () => {
    const limit = { name: 'l', key: ['ip'], rates: ['5/1m'], mode: 'enforce' };
    const keys = [{ key: 'k'.repeat(200), count: 5 }];
    const lines = topLines(
      limit,
      { limit: 'l', seconds: 60, requested: keys, denied: [], used: [] },
      5,
      40,
    );
    assert.deepEqual(
      lines.map((line) => line.length <= 40),
      [true, true, true, true],
    );
  });
});
