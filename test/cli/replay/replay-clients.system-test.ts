/** Whom `sluice replay` and `sluice suggest` count as a client, and what they show of a log. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { runInProcess } from '../../support/instances/command.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';

const dir = temporaryFolder('replay-clients');
const FROM = Date.UTC(2026, 6, 1);
const SCRAPER = '203.0.113.66';

let files = 0;
function save(lines: readonly string[]): string {
  const file = join(dir, `${++files}`);
  writeFileSync(file, `${lines.join('\n')}\n`);
  return file;
}

function configOf(key: string, more: object = {}): string {
  const routes = [{ respond: {}, limits: ['each'] }];
  return save([JSON.stringify({ routes, limits: { each: { key, rate: '50/1m' } }, ...more })]);
}

function line(second: number, fields: object): string {
  const time = new Date(FROM + second * 1_000).toISOString();
  return JSON.stringify({ time, remote_addr: '192.0.2.1', method: 'GET', path: '/', ...fields });
}

/**
 * Saves a log in which 30 visitors each send 4 requests, and a scraper sends 120 within a minute.
 * `hopsOf` returns the entries of X-Forwarded-For, followed by the address of the connection.
 */
function logOf(hopsOf: (client: string, index: number) => readonly string[]): string {
  const lines = Array.from({ length: 240 }, (_, i) => {
    const client = i >= 60 && i < 180 ? SCRAPER : `198.51.100.${i % 30}`;
    const hops = hopsOf(client, i);
    return line(i / 2, {
      remote_addr: hops.at(-1),
      http_x_forwarded_for: hops.slice(0, -1).join(', '),
      http_x_tenant: client,
    });
  });
  return save(lines);
}

describe('a log behind proxies', () => {
  const WARNING = /^warning: .*240 of 240 requests .* proxies .*--trusted-proxies/;
  const cdn = (index: number): string => `10.1.0.${index % 40}`;
  const behindCdn = logOf((client, i) => [client, cdn(i)]);
  const behindBoth = logOf((client, i) => [client, cdn(i), '10.0.0.5']);
  const replay = (...args: string[]) => runInProcess(['replay', '--limit', '50/1m', ...args]);

  it('gets a warning before any result, and still a proposal', async () => {
    const text = await replay(behindCdn);
    const json = await replay('--json', behindCdn);
    const suggested = await runInProcess(['suggest', behindCdn]);

    assert.match(text.stdout, WARNING);
    assert.match(json.stderr, WARNING);
    assert.equal(JSON.parse(json.stdout).result.fromUntrustedProxies, 240);
    assert.match(suggested.stdout, WARNING);
    assert.match(suggested.stdout, /^Proposal: /m);
  });

  it('gets a warning if only the nearest proxy is trusted', async () => {
    const { stdout } = await replay('--trusted-proxies', '10.0.0.5', behindBoth);

    assert.match(stdout, WARNING);
  });

  it('is replayed with the flags of the proposal', async () => {
    const proxies = '10.0.0.5, 10.1.0.0/24';
    const suggested = await runInProcess(['suggest', '--trusted-proxies', proxies, behindBoth]);
    const replayed = await replay('--trusted-proxies', proxies, behindBoth);

    assert.ok(suggested.stdout.endsWith(` --trusted-proxies '${proxies}'\n`), suggested.stdout);
    assert.match(replayed.stdout, /1 throttled key:\n +203\.0\.113\.66 /);
    assert.doesNotMatch(suggested.stdout + replayed.stdout, /warning/);
  });

  it('is replayed with the trusted proxies of each configuration', async () => {
    const against = configOf('ip');
    const flags = ['--trusted-proxies', '10.1.0.0/24', behindCdn];

    const compared = await replay('--against', against, ...flags);
    const refused = await runInProcess(['replay', '--config', against, ...flags]);

    assert.ok(compared.stdout.startsWith(`warning: ${against}: 240 of 240`), compared.stdout);
    assert.equal(compared.stdout.match(/^warning/gm)?.length, 1);
    assert.match(refused.stderr, /^sluice: --trusted-proxies cannot be combined with a config/);
    assert.equal(refused.code, 2);
  });

  it('gets no warning if no limit counts by address', async () => {
    const suggested = await runInProcess(['suggest', '--key', 'header:x-tenant', behindCdn]);
    const replayed = await runInProcess(['replay', '-c', configOf('header:x-tenant'), behindCdn]);

    for (const { stdout } of [suggested, replayed]) assert.match(stdout, /^\S+: 240 requests/);
  });

  it('gets no warning for requests that match no route', async () => {
    const routes = [{ match: { path: '/login' }, respond: {}, limits: ['each'] }];
    const config = configOf('ip', { routes, trustedProxies: ['10.1.0.0/24'] });

    const { stdout } = await runInProcess(['replay', '--config', config, behindCdn]);

    assert.match(stdout, /^\S+: 240 requests/);
  });

  const logsOfClients = {
    'there is no proxy': logOf((client) => [client]),
    'a few clients forge the header': logOf((client) =>
      client.endsWith('7') ? ['127.0.0.1', client] : [client],
    ),
    'the server logs the real client': logOf((client, i) => [`${client}:4711`, cdn(i), client]),
    'the header has no address': logOf((client) => ['unknown', client]),
  };
  for (const [name, log] of Object.entries(logsOfClients)) {
    it(`gets no warning if ${name}`, async () => {
      assert.match((await replay(log)).stdout, /^\S+: 240 requests/);
    });
  }
});

it('suggest names the five busiest clients with their peaks', async () => {
  const log = logOf((client) => [client, '10.0.0.5']);

  const { stdout } = await runInProcess(['suggest', '--trusted-proxies', '10.0.0.5', log]);

  assert.match(stdout, /^ {2}busiest clients .*\n {2}203\.0\.113\.66 +120 +2026-07-01 00:01:29$/m);
  assert.equal(stdout.match(/^ {2}198\.51\.100\.\d+ +2 /gm)?.length, 4);
});

describe('text from a log', () => {
  const CONTROLS = '\u001b[2J\u007f\u009b\u202e\u2028';
  /** Matches the secret, and a control character even if JSON has escaped it. */
  const UNSAFE = /secret|\\u[\da-f]{4}|(?!\n)[\p{C}\p{Zl}]/iu;
  const combined = (request: string): string =>
    `192.0.2.1 - - [01/Jul/2026:00:00:00 +0000] "${request}" 400 0`;
  const log = save([
    combined('GET /?a=b c&key=secret'),
    combined('GET /?a="b"&key=secret'),
    '{"method":"GET","uri":"/","args":"key=secret"}',
    `${CONTROLS} unknown`,
    line(0, {}),
    line(1, { path: '/items?api_key=secret' }),
    line(2, { method: `GET${CONTROLS}`, path: '/b', args: 'key=secret' }),
    line(3, { path: `/${encodeURIComponent('\u009b\u202e')}\u202e` }),
    ...Array.from({ length: 90 }, (_, i) =>
      line(4 + i, { path: `/${i % 30}${encodeURIComponent('\u009b\u202e\u2028')}` }),
    ),
  ]);
  const limits = { each: { key: 'path', rate: '1/1h' } };
  const compare = ['replay', '--limit', '1/1h', '--against', configOf('path', { limits }), log];

  const commands = {
    'a comparison': [compare, /GET \/items\?…/],
    JSON: [[...compare, '--json'], /"target": "\/items\?…"/],
    'a proposal': [['suggest', '--key', 'path', log], /busiest clients/],
  } as const;
  for (const [name, [args, expected]] of Object.entries(commands)) {
    it(`has neither control characters nor queries in ${name}`, async () => {
      const { stdout, stderr } = await runInProcess(args);

      assert.doesNotMatch(stdout + stderr, UNSAFE);
      assert.match(stdout, expected);
    });
  }
});
