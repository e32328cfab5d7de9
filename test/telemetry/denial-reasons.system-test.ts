/** The line of a denial in the access log says who was denied, and why. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { parse } from 'yaml';
import { readableLine } from '../../src/telemetry/readable-line.ts';
import { request } from '../support/clients/http.ts';
import { readRecipe } from '../support/docs/markdown.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { logLines, startInProcess } from '../support/instances/app.ts';
import { runInProcess } from '../support/instances/command.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startRedisCluster } from '../support/servers/redis-cluster.ts';
import { requireServer } from '../support/servers/servers.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';

type Line = Readonly<Record<string, unknown>>;

const KEY = 'secret-key';
const API = { key: 'header:x-api-key', rate: '1/1h', plans: { paid: { rate: '2/1h' } } };
const ACME = { label: 'acme', team: 'acme-team', plan: 'paid' };

const folder = temporaryFolder('denial-reasons');
const LOG = join(folder, 'sluice.log');

function start(limits: object, settings: object = {}): Promise<RunningApp> {
  const routes = [{ respond: {}, limits: Object.keys(limits) }];
  return startInProcess({ customers: 'header:x-api-key', routes, limits, ...settings });
}

async function register(app: RunningApp, customer: object, key = KEY): Promise<void> {
  const reply = await request({
    port: app.adminPort,
    method: 'PUT',
    path: `/v1/customers/header:x-api-key=${key}`,
    headers: { 'Content-Type': 'application/json' },
    body: JSON.stringify(customer),
  });
  assert.ok(reply.status < 300, reply.text());
}

function requestLines(app: RunningApp): Line[] {
  return logLines(app).filter(({ msg }) => msg === 'request');
}

/** Sends requests one after the other, and returns the line of the last request. */
async function send(app: RunningApp, count: number, headers: object = {}): Promise<Line> {
  const expected = requestLines(app).length + count;
  for (let i = 0; i < count; i++) {
    await request({ port: app.port, headers: { 'x-api-key': KEY, ...headers } });
  }
  await eventually('all requests are logged', () => requestLines(app).length === expected);
  return requestLines(app).at(-1) ?? {};
}

/** Returns the fields of a line that explain a denial. */
function reasonIn(line: Line): Line {
  const names = ['customer', 'plan', 'rate', 'decidedBy'];
  return Object.fromEntries(Object.entries(line).filter(([name]) => names.includes(name)));
}

/** Saves the log, and runs the runbook's search for acme in the minute of `time`. */
function searchLog(app: RunningApp, time: unknown): string {
  // A log that also has standard error contains lines that are not JSON.
  writeFileSync(LOG, `sluice 0.1.0 listening\n${app.stdout()}`);

  const command = readRecipe(
    'Customers report 429s',
    'docs/guides/respond-to-an-incident.md',
    'sh',
  );
  const minute = String(time).slice(0, 'YYYY-MM-DDThh:mm'.length);
  const script = command.replace(/\d{4}-\d\d-\d\dT10:03/, minute);
  return execFileSync('sh', ['-c', script], { cwd: folder, encoding: 'utf8' });
}

describe('the line of a denial', () => {
  it('has the label, the plan and its rate, unlike the line of an allowed request', async () => {
    await using app = await start({ api: API });
    await register(app, ACME);
    assert.deepEqual(reasonIn(await send(app, 2)), {});

    const line = await send(app, 1);
    const rate = '2/1h';
    assert.deepEqual(reasonIn(line), { customer: 'acme', plan: 'paid', rate });
    assert.match(
      readableLine(JSON.stringify(line)),
      / denied .* customer=acme plan=paid rate=2\/1h/,
    );
  });

  it('has the team of a customer without a label, whatever its characters', async () => {
    await using app = await start({ api: API });
    const team = 'a "b" \\ é';
    await register(app, { team });
    const rate = '1/1h';
    assert.deepEqual(reasonIn(await send(app, 2)), { customer: team, rate });
  });

  it('has a label without the control characters that jq -r would print', async () => {
    await using app = await start({ api: API });
    const label = 'A\x1b[2K\r\n\x9b می\u200cشود';
    await register(app, { label });
    const { customer } = await send(app, 2);
    assert.equal(customer, 'A\ufffd[2K\ufffd\ufffd\ufffd می\u200cشود');

    const stored = await request({ port: app.adminPort, path: `/v1/customers/${KEY}` });
    assert.doesNotMatch(stored.text(), /\p{Cc}/u);
    assert.deepEqual(stored.json(), { label });
  });

  it('has no customer with log.keys: none', async () => {
    await using app = await start({ api: API }, { log: { keys: 'none' } });
    await register(app, ACME);
    const line = await send(app, 3);
    assert.deepEqual(reasonIn(line), { plan: 'paid', rate: '2/1h' });
    assert.doesNotMatch(JSON.stringify(line), /acme/);
  });

  it('has the rate with the longest wait, for each limit that denies', async () => {
    await using app = await start({
      api: { key: 'ip', rate: ['2/1h', '3/2h', '5/9h'], cost: 2 },
      all: { key: 'global', rate: '9/1h' },
      burst: { key: 'ip', rate: '1/1h', algorithm: 'token-bucket', burst: 1 },
    });
    const rate = '3/2h and 1/1h, burst 1';
    assert.deepEqual(reasonIn(await send(app, 2)), { rate });
  });

  it('has the rate of an override, but not its key', async () => {
    await using app = await start({ api: { ...API, overrides: [{ key: KEY, rate: '3/1h' }] } });
    const line = await send(app, 4);
    assert.deepEqual(reasonIn(line), { rate: '3/1h' });
    assert.ok(!JSON.stringify(line).includes(KEY));
  });

  it('has a plan from a header only if the limit has that plan', async () => {
    const limits = { api: { ...API, plan: 'header:x-plan' } };
    await using app = await start(limits, { trustedProxies: ['127.0.0.1'] });
    assert.equal((await send(app, 3, { 'x-plan': 'paid' }))['plan'], 'paid');

    const line = await send(app, 1, { 'x-plan': 'invented' });
    assert.deepEqual(reasonIn(line), { rate: '1/1h' });
    assert.match(app.stdout(), /no limit has this plan, so its clients get the default rates/);
  });

  it('explains the denial of a shadow limit, unless another limit denies', async () => {
    const trial = { key: 'ip', rate: '1/1h', mode: 'shadow' };
    await using app = await start({ trial, api: API });
    await register(app, ACME);
    const who = { customer: 'acme', plan: 'paid' };
    const shadowed = { ...who, rate: '1/1h' };
    assert.deepEqual(reasonIn(await send(app, 2)), shadowed);
    assert.equal((await send(app, 1))['rate'], '2/1h');
  });

  it('has the rate for which the request could not wait', async () => {
    await using app = await start({ api: { ...API, wait: '1s' } });
    assert.equal((await send(app, 2))['rate'], '1/1h');
  });

  it('blames no rate for a ban', async () => {
    await using app = await start({ api: { ...API, ban: { for: '2h' } } });
    assert.equal((await send(app, 3))['rate'], 'banned');
  });

  it('blames no rate for a pause after a 429 of the upstream', async () => {
    await using upstream = await startUpstream((_request, response) => {
      response.writeHead(429, { 'Retry-After': '50' }).end();
    });
    await using app = await start(
      { api: { key: 'global', rate: '99/1h', follow: true } },
      {
        upstreams: { app: { servers: [upstream.url] } },
        routes: [{ upstream: 'app', limits: ['api'] }],
      },
    );
    assert.equal((await send(app, 2))['rate'], 'paused');
  });

  it('says if onFailure has denied, and not if it has only allowed', async () => {
    await using redis = await startRedis();
    const limits = {
      local: { ...API, onFailure: 'local' },
      deny: { ...API, onFailure: 'deny' },
      allow: { ...API, onFailure: 'allow' },
      own: { key: 'ip', rate: '1/1h', sharing: 'local' },
    };
    const routes = [['local'], ['deny'], ['allow', 'own']].map((names) => ({
      match: { host: names[0] },
      respond: {},
      limits: names,
    }));
    await using app = await start(limits, { routes, redis: { url: redis.url, timeout: PATIENCE } });
    await register(app, ACME);
    await redis.kill9();

    const who = { customer: 'acme', plan: 'paid' };
    assert.deepEqual(reasonIn(await send(app, 3, { host: 'local' })), {
      ...who,
      rate: '2/1h',
      decidedBy: 'fallback',
    });
    const unavailable = { ...who, decidedBy: 'fallback' };
    assert.deepEqual(reasonIn(await send(app, 1, { host: 'deny' })), unavailable);
    const spent = { ...who, rate: '1/1h' };
    assert.deepEqual(reasonIn(await send(app, 2, { host: 'allow' })), spent);
  });

  it('shows a spent quota in a Cluster as such, also for a cached denial', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const redis = { cluster: cluster.nodes.map(({ url }) => url), timeout: PATIENCE };
    const limits = { all: { key: 'global', rate: '99/1h' }, api: API };
    await using app = await start(limits, { redis });
    const spent = { rate: '1/1h' };
    assert.deepEqual(reasonIn(await send(app, 2)), spent);
    assert.deepEqual(reasonIn(await send(app, 1)), spent);
  });

  it('is found by the command in the runbook, and read by sluice replay', async () => {
    requireServer('jq');
    await using app = await start({ api: API });
    await register(app, { ...ACME, label: 'Acme production' });
    await register(app, { label: 'initech' }, 'other-key');
    await send(app, 2, { 'x-api-key': 'other-key' });
    const { time, keys } = await send(app, 3);

    assert.deepEqual(JSON.parse(searchLog(app, time)), {
      time,
      customer: 'Acme production',
      names: null,
      keys,
      status: 429,
      limits: ['api'],
      plan: 'paid',
      rate: '2/1h',
      decidedBy: null,
    });
    assert.equal(searchLog(app, '2001-01-01T10:03'), '');

    const { code, stdout } = await runInProcess(['replay', '--limit', '1/1h', LOG]);
    assert.equal(code, 0);
    assert.match(stdout, /\b5 requests/);
  });

  it('names a registered customer with the file of the README, which serves anyone', async () => {
    requireServer('jq');
    await using upstream = await startUpstream();
    await using cluster = await startRedisCluster({ replicas: 0 });
    const config = parse(readRecipe('Run a fleet', 'README.md', 'yaml'));
    config.listen = '127.0.0.1:0';
    config.redis.cluster = cluster.nodes.map(({ url }) => url);
    config.redis.timeout = PATIENCE;
    config.upstreams.shop.servers = [upstream.url];
    config.limits['per-key'].rate = '1/1h';
    await using app = await startInProcess(config);
    await register(app, { label: 'ACME Corp' });

    for (const headers of [{}, { 'x-api-key': 'made-up' }, { 'x-api-key': KEY }]) {
      assert.equal((await request({ port: app.port, headers })).status, 200);
      assert.equal((await request({ port: app.port, headers })).status, 429);
    }

    const denials = () => requestLines(app).filter(({ status }) => status === 429);
    await eventually('all denials are logged', () => denials().length === 3);
    const named = denials().filter(({ customer }) => customer !== undefined);
    assert.deepEqual(
      named.map(({ route, customer }) => ({ route, customer })),
      [{ route: 'api', customer: 'ACME Corp' }],
    );
    assert.equal(JSON.parse(searchLog(app, named[0]?.['time'])).customer, 'ACME Corp');
  });
});

describe('the name of a denied client', () => {
  const TENANT = { key: 'header:x-tenant', showKey: 'header:x-tenant', rate: '1/1h' };
  const WITHOUT_CUSTOMERS = { customers: undefined };
  const BOB = { 'x-tenant': 'bob', 'user-agent': 'curl' };

  it('is logged beside the key, only for the limits with showKey that deny', async () => {
    await using app = await start({
      tenant: { ...TENANT, key: ['header:x-tenant', 'header:x-api-key'] },
      generous: { ...TENANT, rate: '9/1h' },
      agent: { key: 'header:user-agent', rate: '1/1h' },
    });
    assert.doesNotMatch(JSON.stringify(await send(app, 1, BOB)), /bob/);

    const line = await send(app, 1, BOB);
    assert.deepEqual(line['limits'], ['tenant', 'agent']);
    assert.match(JSON.stringify(line['names']), /^{"tenant":"bob,sha256=[\w-]+"}$/);
    assert.match(JSON.stringify(line['keys']), /^{"tenant":"sha256=[\w-]+,sha256=/);
    assert.match(readableLine(JSON.stringify(line)), /bob/);
  });

  it('is logged if an override blocks the key', async () => {
    await using app = await start({
      tenant: { ...TENANT, overrides: [{ key: 'bob', deny: true }] },
    });
    assert.deepEqual((await send(app, 1, BOB))['names'], { tenant: 'bob' });
  });

  it('is not logged with log.keys: none', async () => {
    await using app = await start({ tenant: TENANT }, { log: { keys: 'none' } });
    const line = await send(app, 2, BOB);
    assert.equal(line['status'], 429);
    assert.doesNotMatch(JSON.stringify(line), /bob/);
  });

  it('is cut if it is long', async () => {
    await using app = await start({ tenant: TENANT });
    const line = await send(app, 2, { 'x-tenant': 'a'.repeat(2_000) });
    assert.deepEqual(line['names'], { tenant: `${'a'.repeat(117)}...` });
  });

  it('is found by the command in the runbook, without customers', async () => {
    requireServer('jq');
    await using app = await start({ tenant: TENANT }, WITHOUT_CUSTOMERS);
    const name = 'The "ACME" Corp, Inc.';
    await send(app, 2, BOB);
    const { time } = await send(app, 2, { 'x-tenant': name });
    assert.deepEqual(JSON.parse(searchLog(app, time)).names, { tenant: name });
  });
});
