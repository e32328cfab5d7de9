/**
 * `sluice replay`, as run from a shell, on logs of real servers and on generated ones with a known
 * result.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import { SluiceError } from '../../../src/base/errors.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { ReplayFlags } from '../../../src/cli/replay/replay.ts';
import { replayCommand } from '../../../src/cli/replay/replay.ts';
import type { Config } from '../../../src/config/config.ts';
import { loadConfigFile } from '../../../src/config/load-config.ts';
import type { ReplayResult } from '../../../src/extensions/replay/replay.ts';
import { replay } from '../../../src/extensions/replay/replay.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { MAIN_FILE, runSluice } from '../../support/instances/gateway-process.ts';
import { end, spawnOwned } from '../../support/machine/child.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { requireServer } from '../../support/servers/servers.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

const ROOT = fileURLToPath(new URL('../../..', import.meta.url));
const dir = temporaryFolder('replay');

let files = 0;
function file(content: string | Buffer | object, end = 'log'): string {
  const path = join(dir, `${++files}.${end}`);
  writeFileSync(
    path,
    typeof content === 'string' || Buffer.isBuffer(content) ? content : JSON.stringify(content),
  );
  return path;
}

/** One route with all limits, unless specified otherwise. */
function configOf(limits: object, more: object = {}): string {
  const route = { name: 'all', upstream: 'site', limits: Object.keys(limits) };
  const upstreams = { site: { servers: ['http://127.0.0.1:1'] } };
  return file({ listen: '127.0.0.1:0', upstreams, routes: [route], limits, ...more }, 'yaml');
}

interface Replayed {
  readonly against?: string;
  readonly host?: string;
  readonly fleet?: { readonly instances: number; readonly spread: 'requests' | 'clients' };
}

/** The steps of the command between its flags and its output. */
async function replayed(
  config: string,
  logs: string | readonly string[],
  more: Replayed = {},
): Promise<ReplayResult> {
  const { against, host, fleet } = more;
  return replay({
    config: { name: config, config: loaded(config) },
    against: against === undefined ? undefined : { name: against, config: loaded(against) },
    logs: typeof logs === 'string' ? [logs] : logs,
    host,
    seed: 1,
    fleet,
    progress: () => {},
  });
}

function loaded(config: string): Config {
  const result = loadConfigFile(config, {});
  assert.ok('config' in result, JSON.stringify(result));
  return result.config;
}

function json(atMs: number, client: string, more: object = {}): string {
  return JSON.stringify({
    time: new Date(atMs).toISOString(),
    client_ip: client,
    method: 'GET',
    path: '/v1/a',
    ...more,
  });
}

const FROM = Date.UTC(2026, 6, 1);

describe('a replay of generated logs', () => {
  it('denies the same requests as a direct implementation of a fixed window', async () => {
    const random = seededRandom(3);
    const left = new Map<string, number>();
    const right = { denied: 0, byClient: new Map<string, number>() };
    let at = FROM;
    const lines = Array.from({ length: 5_000 }, () => {
      at += random.below(40);
      const client = `192.0.2.${Math.floor(8 * random.next() ** 2)}`;
      const slot = `${client} ${Math.floor(at / 10_000)}`;
      const used = left.get(slot) ?? 0;
      if (used < 60) left.set(slot, used + 1);
      else {
        right.denied += 1;
        right.byClient.set(client, (right.byClient.get(client) ?? 0) + 1);
      }
      return json(at, client, { status: 200 });
    });
    assert.ok(right.denied > 100 && right.byClient.size > 1);
    const config = configOf({
      each: { key: 'ip', rate: '60/10s', algorithm: 'fixed-window', sharing: 'local' },
    });
    const {
      result,
      lines: read,
      order,
      fromMs,
      untilMs,
    } = await replayed(config, file(lines.join('\n')));
    assert.deepEqual([read.requests, read.bad, order.outOfOrder, untilMs], [5_000, 0, 0, at]);
    assert.ok(fromMs >= FROM);
    assert.deepEqual([result.requests, result.denied], [5_000, right.denied]);
    const [limit] = result.limits;
    assert.deepEqual(
      [limit?.requests, limit?.denied, limit?.deniedKeys],
      [5_000, right.denied, right.byClient.size],
    );
    const most = [...right.byClient].sort(([, a], [, b]) => b - a)[0];
    assert.deepEqual(limit?.topDenied[0], { key: most?.[0], count: most?.[1], error: 0 });
    assert.deepEqual(result.routes, [{ route: 'all', requests: 5_000, denied: right.denied }]);
  });

  it('compares two configurations, and instances that share nothing', async () => {
    const lines = Array.from({ length: 400 }, (_, i) => json(FROM + 10 * i, `192.0.2.${i % 2}`));
    const limit = (rate: string) => ({
      each: { key: 'ip', rate, algorithm: 'fixed-window', sharing: 'local' },
    });
    const config = configOf(limit('50/1m'));
    const against = configOf(limit('80/1m'));
    const log = file(lines.join('\n'));
    const fleetOf = (spread: 'requests' | 'clients') =>
      replayed(config, log, { against, fleet: { instances: 4, spread } });
    const { difference, against: other, fleet } = await fleetOf('clients');
    assert.equal(other?.denied, 240);
    assert.deepEqual([difference?.bothAllow, difference?.bothDeny], [100, 240]);
    assert.deepEqual([difference?.onlyFirst.denied, difference?.onlySecond.denied], [60, 0]);
    assert.deepEqual(difference?.onlyFirst.byLimit, [{ limit: 'each', denied: 60 }]);
    assert.deepEqual(
      difference?.onlyFirst.examples.map(({ line }) => line),
      [101, 102, 103],
    );
    // Each client always reaches the same instance. Local counting is exact then, and a quarter of
    // the limit allows only a quarter.
    assert.deepEqual(fleet?.none, { denied: 300, wronglyAllowed: 0, wronglyDenied: 0 });
    assert.deepEqual(fleet?.split, { denied: 376, wronglyAllowed: 0, wronglyDenied: 76 });
    const spread = await fleetOf('requests');
    assert.ok(
      (spread.fleet?.none.wronglyAllowed ?? 0) > 100,
      'four instances without sharing allow nearly four limits',
    );
    assert.deepEqual(
      (await fleetOf('requests')).fleet,
      spread.fleet,
      'the same seed gives the same instances',
    );
  });

  it('reports data that the log lacks, and denies no request because of it', async () => {
    const limits = {
      'by-key': { key: 'header:x-api-key', rate: '1/1m', sharing: 'local', whenMissing: 'deny' },
      'key-or-ip': { key: 'header:x-api-key|ip', rate: '5/1m', sharing: 'local', mode: 'shadow' },
      'by-host': { key: 'host', rate: '1/1m', sharing: 'local' },
      'at-once': { key: 'ip', algorithm: 'concurrency', max: 1, sharing: 'local' },
    };
    const combined = (second: number) =>
      `192.0.2.1 - - [01/Jul/2026:00:00:0${second} +0000] "GET / HTTP/1.1" 200 1 "-" "-"`;
    const log = file([1, 2, 3, 4, 5, 6, 7, 8].map(combined).join('\n'));
    const { result, wholeSeconds } = await replayed(configOf(limits), log);
    assert.deepEqual([result.requests, result.denied, wholeSeconds], [8, 0, 8]);
    assert.deepEqual(result.gaps, [
      {
        limit: 'by-key',
        unjudged: 8,
        byAlternative: 0,
        costUnknown: 0,
        missing: ['header x-api-key'],
      },
      {
        limit: 'key-or-ip',
        unjudged: 0,
        byAlternative: 8,
        costUnknown: 0,
        missing: ['header x-api-key'],
      },
      { limit: 'by-host', unjudged: 8, byAlternative: 0, costUnknown: 0, missing: ['host'] },
      { limit: 'at-once', unjudged: 8, byAlternative: 0, costUnknown: 0, missing: ['durations'] },
    ]);
    assert.equal(result.limits.find(({ limit }) => limit === 'key-or-ip')?.denied, 3);
    const withHost = await replayed(configOf(limits), log, { host: 'a.example' });
    assert.equal(withHost.result.denied, 7, 'the host is known');
    const { stdout } = await runInProcess(['replay', '-c', configOf(limits), '--log', log]);
    assert.match(
      stdout,
      /^note: limit by-key was skipped for 8 requests: the log does not contain header x-api-key$/m,
    );
  });

  it('charges only responses that a limit counts, and skips limits of unknown cost', async () => {
    const limits = {
      failures: { key: 'ip', rate: '2/1h', charge: { status: [401] }, sharing: 'local' },
      accounts: { key: 'body:username', rate: '1/1h', sharing: 'local' },
      tokens: { key: 'ip', rate: '1/1h', cost: 'llm-tokens', sharing: 'local' },
      priced: { key: 'ip', rate: '10/1h', cost: 'header:x-cost', sharing: 'local', mode: 'shadow' },
    };
    const statuses = [200, 200, 200, 401, 401, 200, 401];
    const lines = statuses.map((status, i) =>
      json(FROM + 1_000 * i, '192.0.2.1', { status, http_x_cost: '4' }),
    );
    const config = configOf(limits, { trustedProxies: ['192.0.2.1'] });
    const { result } = await replayed(config, file(lines.join('\n')));
    assert.deepEqual(
      result.limits.map(({ limit, denied }) => [limit, denied]),
      [
        ['failures', 2],
        ['accounts', 0],
        ['tokens', 0],
        ['priced', 5],
      ],
    );
    assert.deepEqual(
      result.gaps.map(({ limit, unjudged, missing }) => [limit, unjudged, ...missing]),
      [
        ['accounts', 7, 'request bodies'],
        ['tokens', 7, 'responses'],
      ],
    );
  });

  it('uses headers, queries and durations if the log has them', async () => {
    const limits = {
      'by-key': { key: 'header:x-api-key', rate: '2/1m', sharing: 'local', whenMissing: 'deny' },
      'at-once': { key: 'query:user', algorithm: 'concurrency', max: 1, sharing: 'local' },
    };
    const line = (second: number, key: string, user: string) =>
      json(FROM + 1_000 * second, '192.0.2.1', {
        path: `/a?user=${user}`,
        http_x_api_key: key,
        duration_ms: 1_500,
      });
    // The first has ended when the third begins. The second begins while the first runs.
    const lines = [
      line(2, 'k', 'u'),
      line(3, 'k', 'u'),
      line(4, 'k', 'u'),
      line(9, 'k', 'v'),
      line(10, '-', 'w'),
    ];
    const { result } = await replayed(configOf(limits), file(lines.join('\n')));
    assert.deepEqual(result.gaps, []);
    assert.deepEqual(
      result.limits.map(({ limit, denied, topDenied }) => [
        limit,
        denied,
        topDenied.map(({ key }) => key),
      ]),
      [
        ['by-key', 2, [hashText('k')]],
        ['at-once', 1, [hashText('u')]],
      ],
    );
  });

  it('counts unreadable lines, and continues', async () => {
    const lines = [
      json(FROM, '192.0.2.1'),
      'what is this',
      '',
      '{"broken',
      json(FROM - 5_000, '192.0.2.1'),
      `{"a":"${'x'.repeat(70_000)}"}`,
      json(FROM + 1, '192.0.2.2'),
    ];
    const config = configOf({ each: { key: 'ip', rate: '5/1m', sharing: 'local' } });
    const log = file(lines.join('\r\n'));
    const { lines: read, order, result, fromMs } = await replayed(config, log);
    assert.deepEqual(
      [read.read, read.requests, read.bad, read.other, result.requests],
      [7, 3, 3, 1, 3],
    );
    assert.deepEqual(
      read.firstBad.map(({ line, reason }) => [line, reason.split(':')[0]]),
      [
        [2, 'unknown format'],
        [4, 'invalid JSON'],
        [6, 'longer than 64 KiB'],
      ],
    );
    assert.deepEqual([order.outOfOrder, order.late, fromMs], [1, 0, FROM - 5_000]);
    const { stdout, code } = await runInProcess(['replay', '-c', config, '--log', log]);
    assert.equal(code, 0);
    assert.match(
      stdout,
      /^ {2}3 invalid lines skipped\n {4}\S+:2: unknown format: what is this\n/m,
    );
    assert.match(stdout, /1 lines? out of order, sorted by time/);
  });

  it('takes a limit instead of a configuration file', async () => {
    const log = file(
      Array.from({ length: 12 }, (_, i) => json(FROM + i, `192.0.2.${i % 2}`)).join('\n'),
    );
    const { code, stdout, stderr } = await runSluice(['replay', '--limit', '4/1s,100/1m', log]);
    assert.deepEqual([code, stderr], [0, '']);
    assert.match(stdout, /^--limit 4\/1s,100\/1m: 4 of 12 requests throttled \(33\.3 %\)$/m);
  });

  it('skips gaps of years', async () => {
    const lines = [
      json(FROM - 40 * 365 * 86_400_000, '192.0.2.1'),
      json(FROM, '192.0.2.1'),
      json(FROM + 1, '192.0.2.1'),
    ];
    const config = configOf({ each: { key: 'ip', rate: '1/1m', sharing: 'local' } });
    const { result } = await replayed(config, file(lines.join('\n')));
    assert.deepEqual(
      [result.requests, result.denied, result.timeline.requests.length <= 120],
      [3, 1, true],
    );
  });

  it('names standard input wherever it points to a line', () => {
    const strict = configOf({ each: { key: 'ip', rate: '1/1h', sharing: 'local' } });
    const lenient = configOf({ each: { key: 'ip', rate: '9/1h', sharing: 'local' } });
    const lines = `${json(FROM, '192.0.2.1')}\n${json(FROM + 1, '192.0.2.1')}\nrubbish\n`;
    const gzipTrailerBytes = 8;
    const input = gzipSync(lines).subarray(0, -gzipTrailerBytes);

    const args = [MAIN_FILE, 'replay', '-c', strict, '--against', lenient, '-'];
    const options = { cwd: ROOT, input, timeout: PATIENCE_MS, encoding: 'utf8' } as const;
    const { stdout } = spawnSync(process.execPath, args, options);

    assert.match(stdout, /^ +standard input:3: unknown format/m);
    assert.match(stdout, /^ +standard input: truncated or damaged gzip/m);
    assert.match(stdout, /^ +standard input:2: .* 192\.0\.2\.1 GET /m);
  });

  it('reads gzip, standard input, several files, and a file up to its damage', async () => {
    const config = configOf({
      each: { key: 'ip', rate: '150/1h', algorithm: 'fixed-window', sharing: 'local' },
    });
    const part = (from: number) =>
      Array.from({ length: 100 }, (_, i) => `${json(FROM + from + i, '192.0.2.1')}\n`).join('');
    const zipped = Buffer.concat([gzipSync(part(0)), gzipSync(part(100))]);
    assert.equal((await replayed(config, file(zipped, 'gz'))).result.denied, 50);
    const twice = await replayed(config, [file(gzipSync(part(0))), file(part(100))]);
    assert.equal(twice.result.denied, 50);
    for (const input of [Buffer.from(part(0)), gzipSync(part(0))]) {
      const args = [MAIN_FILE, 'replay', '-c', config, '-', '--json'];
      const { stdout, status, stderr } = spawnSync(process.execPath, args, {
        cwd: ROOT,
        input,
        timeout: PATIENCE_MS,
      });
      assert.deepEqual([status, String(stderr)], [0, '']);
      assert.equal((JSON.parse(String(stdout)) as ReplayResult).result.requests, 100);
    }
    const random = seededRandom(1);
    const varied = Array.from(
      { length: 5_000 },
      (_, i) => `${json(FROM + i, '192.0.2.1', { path: `/${random.hex(20)}` })}\n`,
    ).join('');
    const whole = gzipSync(varied);
    const { lines, result } = await replayed(config, file(whole.subarray(0, whole.length / 2)));
    assert.ok(result.requests > 100 && result.requests < 5_000);
    assert.match(lines.broken[0]?.reason ?? '', /^truncated or damaged gzip: /);
  });
});

const BAD = 'test/config/invalid/bad-rate.yaml';

describe('sluice replay with an invalid flag, log or configuration', () => {
  const config = configOf({ each: { key: 'ip', rate: '5/1m', sharing: 'local' } });
  const log = file(json(FROM, '192.0.2.1'));
  const cases: readonly (readonly [flags: Partial<ReplayFlags>, expected: RegExp])[] = [
    [{ limit: '5/1m' }, /^--limit cannot be combined with a configuration file \(set it in \S+\)$/],
    [{ log: [] }, /^no access log: name at least one file, or - for standard input$/],
    [{ log: ['/nowhere.log'] }, /^\/nowhere\.log cannot be read: the file does not exist$/],
    [{ log: [dir] }, /is a directory$/],
    [
      { log: [file('one\ntwo\n')] },
      /: no line is a valid request \(line 1: unknown format\); .* --pattern, see /,
    ],
    [{ log: [file('')] }, /: no request in 0 lines$/],
    [{ log: ['-', '-'] }, /^- may be given only once/],
    [{ instances: '1' }, /^--instances "1" is not a whole number from 2 to 1000$/],
    [{ spread: 'evenly' }, /^--spread "evenly" is neither requests nor clients$/],
    [{ host: 'a b' }, /^--host "a b" is not a valid host$/],
    [{ seed: '-1' }, /^--seed "-1" is not a whole number/],
  ];
  for (const [flags, expected] of cases) {
    it(`rejects ${JSON.stringify(flags).replaceAll(dir, '')}`, async () => {
      const command = replayCommand({
        config,
        log: [log],
        spread: 'requests',
        seed: '1',
        ...flags,
      });
      await assert.rejects(command, (error) => {
        assert.ok(error instanceof SluiceError && error.exitCode === 2);
        assert.match(error.message, expected);
        return true;
      });
    });
  }

  it('rejects a missing and an invalid limit', async () => {
    const neither = await runInProcess(['replay', log]);
    const hint = 'add --limit, for example --limit 100/1m, or --config with a configuration file';
    assert.deepEqual(neither, { code: 2, stdout: '', stderr: `sluice: no limit: ${hint}\n` });
    const invalid = await runInProcess(['replay', '--limit', '100', log]);
    assert.deepEqual(
      invalid,
      await runSluice(['run', '--upstream', 'http://127.0.0.1:1', '--limit', '100']),
    );
  });

  it('prints one line, or all errors of a configuration', async () => {
    const missing = await runInProcess(['replay', '-c', config, '--log', '/nowhere.log']);
    const expected = 'sluice: /nowhere.log cannot be read: the file does not exist\n';
    assert.deepEqual(missing, { code: 2, stdout: '', stderr: expected });
    for (const configs of [
      ['-c', BAD],
      ['-c', config, '--against', BAD],
    ]) {
      const { code, stdout, stderr } = await runInProcess(['replay', ...configs, '--log', log]);
      assert.deepEqual([code, stdout], [1, '']);
      assert.match(stderr, /^test\/config\/invalid\/bad-rate\.yaml:11:19: [^\n]*\n$/);
    }
  });
});

describe('a replay of logs of real servers', () => {
  it('denies what the instance that wrote the log denied', async () => {
    await using upstream = await startUpstream();
    const config = {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      log: { level: 'info', access: 1 },
      upstreams: { site: { servers: [`http://127.0.0.1:${upstream.port}`] } },
      routes: [
        { name: 'api', match: { path: '/api/*' }, upstream: 'site', limits: ['per-path'] },
        { name: 'rest', upstream: 'site' },
      ],
      limits: { 'per-path': { key: 'path', rate: '7/1h', sharing: 'local' } },
    };
    await using gateway = await startInProcess(config);
    let denied = 0;
    for (let i = 0; i < 30; i++) {
      const path = i % 3 === 0 ? '/free' : `/api/${i % 3}?n=${i}`;
      if ((await request({ port: gateway.port, path })).status === 429) denied += 1;
    }
    assert.equal(denied, 6);
    await eventually(
      'all lines are written',
      async () => gateway.stdout().split('"msg":"request"').length === 31,
    );
    const log = file(gateway.stdout());
    const { result, loggedDenials, lines } = await replayed(file(config, 'yaml'), log);
    assert.deepEqual([lines.requests, loggedDenials, result.denied], [30, 6, 6]);
    assert.deepEqual(result.routes, [
      { route: 'api', requests: 20, denied: 6 },
      { route: 'rest', requests: 10, denied: 0 },
    ]);
  });

  it("reads nginx's own logs, plain and JSON, with the same result", async () => {
    const port = await freePort();
    mkdirSync(join(dir, 'nginx'));
    const temp = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
      (n) => `${n}_temp_path ${dir}/nginx/${n};`,
    );
    const fields = [
      'msec',
      'remote_addr',
      'request_method',
      'request_uri',
      'http_host',
      'status',
      'request_time',
      'http_user_agent',
      'http_x_api_key',
    ];
    const config = file(
      `daemon off; master_process off; pid ${dir}/nginx/pid; error_log ${dir}/nginx/error.log;
       events { worker_connections 64; }
       http {
         ${temp.join(' ')}
         log_format fields escape=json
           '{${fields.map((name) => `"${name}":"$${name}"`).join(',')}}';
         access_log ${dir}/nginx/combined.log; access_log ${dir}/nginx/json.log fields;
         server { listen 127.0.0.1:${port}; location / { return 200; } }
       }`,
      'conf',
    );
    const nginx = spawnOwned(
      requireServer('nginx'),
      ['-p', dir, '-c', config, '-e', join(dir, 'nginx/error.log')],
      {
        stdio: 'ignore',
      },
    );
    try {
      await eventually(
        'nginx responds',
        async () => (await request({ port, path: '/ready' })).status === 200,
      );
      for (let i = 0; i < 12; i++) {
        const headers = [
          ['User-Agent', 'a "quoted" \\ agent'],
          ['X-Api-Key', `k${i % 2}`],
        ] as const;
        await request({ port, path: `/shop/a%20b/${i}?q="<é>`, headers });
      }
    } finally {
      await end(nginx, 'SIGTERM');
    }
    const rules = configOf({
      each: { key: 'ip', rate: '5/1h', algorithm: 'fixed-window', sharing: 'local' },
      keys: {
        key: 'header:x-api-key',
        rate: '2/1h',
        algorithm: 'fixed-window',
        mode: 'shadow',
        sharing: 'local',
      },
    });
    const logs = ['combined', 'json'].map((name) => join(dir, 'nginx', `${name}.log`));
    assert.match(readFileSync(logs[0] ?? '', 'utf8'), /\\x22/);
    const plain = await replayed(rules, logs[0] ?? '');
    const json = await replayed(rules, logs[1] ?? '');
    for (const { lines, result } of [plain, json]) {
      assert.equal(lines.bad, 0, JSON.stringify(lines));
      assert.equal(result.denied, result.requests - 5);
      assert.equal(result.malformed, plain.result.malformed);
    }
    assert.deepEqual(
      plain.result.gaps.map(({ limit, missing }) => [limit, missing]),
      [['keys', ['header x-api-key']]],
    );
    assert.deepEqual(json.result.gaps, []);
  });
});
