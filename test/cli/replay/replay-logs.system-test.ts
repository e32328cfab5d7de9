/** `sluice replay` and `sluice suggest` on several logs, on disordered logs, and without the key. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { gzipSync } from 'node:zlib';
import type { ReplayResult } from '../../../src/extensions/replay/replay.ts';
import { ROOT } from '../../support/docs/markdown.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { MAIN_FILE, runSluice } from '../../support/instances/gateway-process.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

const dir = temporaryFolder('replay-logs');
const FROM = Date.UTC(2026, 6, 1);

function save(name: string, lines: readonly string[]): string {
  const text = `${lines.join('\n')}\n`;
  writeFileSync(join(dir, name), name.endsWith('.gz') ? gzipSync(text) : text);
  return join(dir, name);
}

function line(atMs: number, client: number, more: object = {}): string {
  const time = new Date(FROM + atMs).toISOString();
  const address = `10.0.${client >> 8}.${client & 255}`;
  return JSON.stringify({ time, client_ip: address, method: 'GET', path: '/', ...more });
}

/** Each of 120 clients sends 10 requests per minute. */
function steady(count: number): string[] {
  return Array.from({ length: count }, (_, i) => line(i * 50, i % 120));
}

/** Runs a script in which `replay` is the command with `--json` and a limit of 20/1m. */
function replayInShell(script: string): ReplayResult {
  const replay = `replay() { "$0" "${MAIN_FILE}" replay --json --limit 20/1m "$@"; }`;
  const { status, stdout, stderr } = spawnSync(
    'sh',
    ['-c', `${replay}; ${script}`, process.execPath],
    { cwd: ROOT, env: { ...process.env, LOGS: dir }, encoding: 'utf8', timeout: PATIENCE_MS },
  );
  assert.equal(status, 0, stderr);
  return JSON.parse(stdout) as ReplayResult;
}

describe('several logs', { skip: process.platform === 'win32' }, () => {
  it('are merged, with fewer open files than there are rotated files', () => {
    const lines = steady(36_000);
    for (let age = 0; age < 150; age++) {
      const period = lines.slice((149 - age) * 240, (150 - age) * 240);
      // Files that are longer than one read stay open unless they are closed.
      const padding = Array.from({ length: 4 }, () => `#${'-'.repeat(50_000)}`);
      save(`rotated-a.${age}`, [...period.slice(0, 120), ...padding]);
      save(`rotated-b.${age}.gz`, period.slice(120));
    }

    const { result, order } = replayInShell('ulimit -n 100; replay "$LOGS"/rotated-*');

    assert.deepEqual([result.requests, result.denied, order.outOfOrder], [36_000, 0, 0]);
  });

  it('are each spread over a whole second if their times have no fractions', async () => {
    const logs = [1, 2].map((client) =>
      save(`second-${client}.log`, Array(4).fill(line(0, client, { time: FROM / 1_000 }))),
    );

    const { stdout } = await runInProcess(['replay', '--limit', '3/500ms', ...logs]);

    assert.match(stdout, /: 0 of 8 requests throttled/);
  });

  it('may be pipes, which can be read only once', () => {
    const lines = steady(900);
    for (const server of [0, 1, 2]) {
      save(
        `piped-${server}.gz`,
        lines.filter((_, i) => i % 3 === server),
      );
    }

    const { result, order } = replayInShell(
      'cat "$LOGS/piped-0.gz" | { cat "$LOGS/piped-1.gz" | replay "$LOGS/piped-2.gz" - /dev/fd/3; } 3<&0',
    );

    assert.deepEqual([result.requests, order.outOfOrder], [900, 0]);
  });

  it('count once if they are named twice, but a copy is another log', () => {
    const log = save('twice.log', steady(100));

    const { logs, lines } = replayInShell(
      'ln -s twice.log "$LOGS/twice.symlink"; ' +
        'cp "$LOGS/twice.log" "$LOGS/twice.copy"; ' +
        'replay "$LOGS/twice.log" "$LOGS"/twice.* - < "$LOGS/twice.log"',
    );

    assert.deepEqual([logs, lines.requests], [[log, join(dir, 'twice.copy')], 200]);
  });

  it('may be in UTF-16, also if they are compressed or piped', () => {
    const littleEndian = Buffer.from(`\uFEFF${steady(900).join('\r\n')}\r\n`, 'utf16le');
    writeFileSync(join(dir, 'little.log'), littleEndian);
    writeFileSync(join(dir, 'big.gz'), gzipSync(Buffer.from(littleEndian).swap16()));

    const { lines } = replayInShell(
      'cat "$LOGS/little.log" | replay - "$LOGS/little.log" "$LOGS/big.gz"',
    );

    assert.deepEqual([lines.requests, lines.bad], [2_700, 0]);
  });
});

describe('a log with long lines', () => {
  const request = (target: string) =>
    `192.0.2.1 - - [01/Jul/2026:00:00:00 +0000] "GET ${target} HTTP/1.1" 200 5 "-" "curl"\n`;

  /** Replays 3,500 requests, in a heap that is smaller than the log. */
  async function assertReplayed(linesOfRequest: string, heapMb: number): Promise<void> {
    const log = join(dir, 'long-lines.gz');
    writeFileSync(log, Buffer.concat(Array(350).fill(gzipSync(linesOfRequest.repeat(10)))));

    // With its large default for young objects, V8 would collect such a small heap all the time.
    const env = { NODE_OPTIONS: `--max-old-space-size=${heapMb} --max-semi-space-size=4` };
    const { stdout } = await runSluice(['replay', '--limit', '20/1m', log], { env });

    assert.match(stdout, /: 3,480 of 3,500 requests throttled/);
  }

  it('need not fit in memory if they are requests of the same second', () =>
    assertReplayed(request(`/?${'a'.repeat(40_000)}`), 120));

  it('need not fit in memory if they are between the requests', () =>
    assertReplayed(`${request('/a/path/of/some/length')}#${'a'.repeat(16_000)}\n`, 56));
});

describe('a log that is out of order', () => {
  const WARNING =
    /^(?:warning|sluice: no proposal): [\d,]+ of 32,000 requests .* too late .* one file per server/;

  it('gets a warning first, and no proposal', async () => {
    const lines = steady(32_000);
    const log = save('pods.log', [
      ...lines.filter((_, i) => i % 16 !== 0),
      ...lines.filter((_, i) => i % 16 === 0),
    ]);

    const text = await runInProcess(['replay', '--limit', '20/1m', log]);
    const json = await runInProcess(['replay', '--limit', '20/1m', '--json', log]);
    const suggested = await runInProcess(['suggest', log]);

    assert.match(text.stdout, WARNING);
    assert.match(json.stderr, new RegExp(WARNING, 'm'));
    assert.match(suggested.stderr, new RegExp(WARNING, 'm'));
    assert.deepEqual([text.code, json.code, suggested.code, suggested.stdout], [0, 0, 2, '']);
  });

  it('gets no warning for a few lines, or for long requests that are logged at their end', async () => {
    const lines = Array.from({ length: 32_000 }, (_, i) =>
      line(i, i % 120, { request_time: i % 10 === 0 ? 60 : 0.01 }),
    );
    const log = save('long.log', [...lines.slice(300), ...lines.slice(0, 300)]);

    const { stdout } = await runInProcess(['replay', '--limit', '20/1m', log]);

    const late = /; ([\d,]+) of them too late/.exec(stdout)?.[1] ?? '';
    assert.ok(Number(late.replace(',', '')) > 640, stdout);
    assert.doesNotMatch(stdout, /warning/);
  });
});

describe('a limit per API key', () => {
  const KEY = 'header:x-api-key|ip';
  const config = save('per-key.yaml', [
    'upstreams: { app: { servers: ["http://127.0.0.1:1"] } }',
    'routes: [{ name: all, upstream: app, limits: [api] }]',
    `limits: { api: { key: "${KEY}", rate: 100/1m } }`,
  ]);

  /** 20 tenants send 60 requests per minute from 3 addresses each, among 3,000 other visitors. */
  function tenantsAmongVisitors(fieldsOfVisitor: object): string[] {
    return Array.from({ length: 1_500 }, (_, i) => [
      line(i * 50, i % 60, { http_x_api_key: `secret-${i % 20}` }),
      line(i * 50, 100 + i, fieldsOfVisitor),
      line(i * 50, 2_000 + i, fieldsOfVisitor),
    ]).flat();
  }

  for (const [name, fields] of Object.entries({ empty: { http_x_api_key: '' }, absent: {} })) {
    it(`is proposed for the tenants, if the field is ${name} for anonymous requests`, async () => {
      const log = save(`${name}.log`, tenantsAmongVisitors(fields));

      const suggested = await runInProcess(['suggest', '--key', KEY, log]);
      const replayed = await runInProcess(['replay', '--config', config, log]);

      assert.match(suggested.stdout, /^Each value of header:x-api-key .* 3,000 requests without/m);
      assert.match(suggested.stdout, /^ {2}100\/1m +0 +0 % +0$/m);
      assert.match(suggested.stdout, /^Proposal: --limit 100\/1m --key 'header:x-api-key\|ip'$/m);
      assert.match(replayed.stdout, /^\S+: 4,500 requests from/);
      assert.doesNotMatch(suggested.stdout + replayed.stdout, /secret/);
    });
  }

  it('gets no warning if the log lacks only an alternative after the key', async () => {
    const limits = { tenants: { key: 'header:x-tenant|header:x-team', rate: '100/1m' } };
    const routes = [{ respond: {}, limits: ['tenants'] }];
    const file = save('alternatives.yaml', [JSON.stringify({ routes, limits })]);
    const request = { remote_addr: '192.0.2.1', request: 'GET / HTTP/1.1', status: 200 };
    const lines = ['acme', ''].map((tenant, i) =>
      JSON.stringify({ ...request, msec: 1_800_000_000 + i, http_x_tenant: tenant }),
    );

    const { stdout } = await runInProcess(['replay', '--config', file, save('tenants.log', lines)]);
    assert.match(stdout, /^\S+: 2 requests from/);
  });

  const logsWithoutKey = {
    'is from Sluice': () => ({ outcome: 'allowed', durationMs: 1, clientKey: 'sha256=abc' }),
    'hides the key': (i: number) => ({ headers: i % 2 === 0 ? { 'X-Api-Key': 'REDACTED' } : {} }),
  };
  for (const [name, fieldsOf] of Object.entries(logsWithoutKey)) {
    it(`needs shadow mode if the log ${name}`, async () => {
      const lines = Array.from({ length: 100 }, (_, i) => line(i * 1_000, i, fieldsOf(i)));
      const log = save(`${name}.log`, lines);

      const suggested = await runInProcess(['suggest', '--key', KEY, log]);
      const replayed = await runInProcess(['replay', '--config', config, log]);

      assert.match(replayed.stdout, /^warning: the log lacks the key .*x-api-key.* shadow mode/);
      assert.match(suggested.stderr, /^sluice: the log lacks the key .*x-api-key.* shadow mode/);
      assert.deepEqual([suggested.code, suggested.stdout], [2, '']);
    });
  }

  it('is not what suggest proposes by default, and suggest says so', async () => {
    const { stdout } = await runInProcess(['suggest', save('default.log', steady(1_500))]);

    assert.match(stdout, /^Each IP address counts as one client/m);
  });
});
