/** `sluice usage` against real instances, on one Redis and on a cluster. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { UsageListBody } from '../../../src/extensions/usage/usage-schema.ts';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import type { CommandResult } from '../../support/instances/gateway-process.ts';
import { runSluice, startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

type Instance = Pick<RunningApp, 'port' | 'adminPort'>;

const KEY = 'sk-0123456789abcdef';

function configOf(redis: object, limit: object = {}): object {
  return {
    redis: { ...redis, timeout: PATIENCE },
    customers: 'header:x-api-key',
    routes: [{ respond: { status: 204 }, requireCustomer: true, limits: ['monthly'] }],
    limits: { monthly: { key: 'customer:team', rate: '10/1mo', calendar: MID_MONTH, ...limit } },
  };
}

function usage({ adminPort }: Instance, args: string, input?: string): Promise<CommandResult> {
  const words = ['usage', ...args.split(' '), '--limit', 'monthly'];
  const options = { env: { SLUICE_ADMIN_TOKEN: '' }, ...(input !== undefined && { input }) };
  return runSluice([...words, '--admin', `127.0.0.1:${adminPort}`], options);
}

function send({ adminPort: port }: Instance, method: string, path: string, body: object) {
  const headers = { 'content-type': 'application/json' };
  return request({ port, method, path, headers, body: JSON.stringify(body) });
}

async function register(app: Instance, key: string, record: object): Promise<void> {
  const reply = await send(app, 'PUT', `/v1/customers/${key}`, record);
  assert.equal(reply.status, 200, reply.text());
}

function adjust(app: Instance, units: number, id: string) {
  const adjustments = [{ client: 'ACME', units, id, reason: 'test' }];
  return send(app, 'POST', '/v1/limits/monthly/usage/adjustments', { adjustments });
}

async function call({ port }: Instance, key = KEY): Promise<number> {
  return (await request({ port, headers: { 'x-api-key': key } })).status;
}

/** Sends requests until one is denied, and returns how many were allowed. */
async function useUp(app: Instance, key = KEY): Promise<number> {
  let allowed = 0;
  while ((await call(app, key)) === 204) allowed++;
  return allowed;
}

function listWith({ adminPort }: Instance, units: number): Promise<UsageListBody> {
  return eventually(`the list has ${units} units`, async () => {
    const reply = await request({ port: adminPort, path: '/v1/limits/monthly/usage' });
    const list = reply.status === 200 ? (reply.json() as UsageListBody) : undefined;
    return list?.usage.reduce((sum, row) => sum + row.units, 0) === units ? list : undefined;
  });
}

async function checkQuotaAndInvoice(config: object): Promise<void> {
  await using a = await startInProcess(config);
  await using b = await startInProcess(config);
  await register(a, KEY, { label: 'ACME', team: 'acme' });

  const replies = await Promise.all([a, b, a, b].map((app) => adjust(app, 6, 'migration')));
  assert.deepEqual(
    replies.map(({ status }) => status),
    [200, 200, 200, 200],
  );
  assert.equal(await useUp(b), 4);
  await listWith(a, 10);

  const credit = await usage(a, 'adjust ACME --units -3 --id ticket-7 --reason outage');
  assert.match(
    credit.stdout,
    /: credited 3 units in the period from .*, for a total of 7 units\n$/,
  );
  await eventually('the cached denial has ended', async () => (await call(b)) === 204);
  assert.equal(await useUp(b), 2);

  const [row] = (await listWith(b, 10)).usage;
  assert.deepEqual(
    [row?.adjustedUnits, row?.percentUsed, row?.incompleteSince],
    [3, 100, undefined],
  );
  const { stdout } = await usage(b, 'adjustments ACME');
  assert.match(stdout, /^KEY .*\n.* migration +6 .* test\n.* ticket-7 +-3 .* outage\n$/);
  const line = logLines(a).find(({ msg, id }) => msg === 'usage adjusted' && id === 'ticket-7');
  assert.deepEqual([line?.['client'], line?.['units'], line?.['reason']], [row?.key, -3, 'outage']);
}

describe('sluice usage adjust', () => {
  it("changes a team's quota and invoice once, on all instances of one Redis", async () => {
    await using redis = await startRedis();
    await checkQuotaAndInvoice(configOf({ url: redis.url }));
  });

  it("changes a key's quota and invoice once, on all instances of a cluster", async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const redis = { cluster: cluster.nodes.map(({ url }) => url) };
    await checkQuotaAndInvoice(configOf(redis, { key: 'header:x-api-key' }));
  });

  it('is finished by a repeat if Redis has refused to change the quota', async () => {
    await using redis = await startRedis();
    await using app = await startInProcess(configOf({ url: redis.url }));
    await register(app, KEY, { label: 'ACME', team: 'acme' });

    const others = ['~sluice:{fleet}:*', '~sluice:c:*', '~sluice:probe:*', '~sluice:recovery:*'];
    await redis.cli('ACL', 'SETUSER', 'default', 'resetkeys', ...others);
    const failed = await adjust(app, 6, 'migration');
    assert.equal(failed.status, 503);
    assert.match(failed.text(), /must be sent with the same IDs again/);

    await redis.cli('ACL', 'SETUSER', 'default', 'allkeys');
    assert.match((await adjust(app, 6, 'migration')).text(), /"isNew":false/);
    assert.equal(await useUp(app), 4);
  });

  it('does not restore the count from before a credit when Redis loses the counter', async () => {
    await using redis = await startRedis();
    await using app = await startInProcess(configOf({ url: redis.url }));
    await register(app, KEY, { label: 'ACME', team: 'acme' });
    assert.equal(await useUp(app), 10);
    await listWith(app, 10);
    assert.equal((await adjust(app, -4, 'credit')).status, 200);
    await register(app, 'witness', { team: 'witness' });
    await call(app, 'witness');

    // The instance learns of the credit from a heartbeat, which also renews its registration.
    const registrations = new Set<string>();
    await eventually('a whole heartbeat has passed', async () => {
      registrations.add(
        await redis.cli('ZRANGE', 'sluice:{fleet}:processes', '0', '-1', 'WITHSCORES'),
      );
      return registrations.size > 2;
    });
    await redis.cli('FLUSHALL');

    const remainingOf = async (team: string): Promise<number> => {
      const reply = await request({ port: app.adminPort, path: `/v1/limits/monthly/keys/${team}` });
      return Number(/"remaining":(\d+)/.exec(reply.text())?.[1]);
    };
    // The fullest counters are restored first.
    await eventually('the counters are restored', async () => (await remainingOf('witness')) === 9);
    assert.ok((await remainingOf('acme')) >= 4);
  });

  it('checks a whole file before it stores a row, and can be repeated', async () => {
    await using redis = await startRedis();
    await using app = await startInProcess(configOf({ url: redis.url }));
    const clients = Array.from({ length: 600 }, (_, i) => `key-${i}`);
    const input = `key,team\n${clients.map((key, i) => `${key},team-${i}\n`).join('')}`;
    const words = ['customer', 'import', '-', '--admin', `127.0.0.1:${app.adminPort}`];
    assert.equal((await runSluice(words, { input })).code, 0);
    const file = `\uFEFFUnits;Client\r\n${clients.map((key) => `3;${key}\r\n`).join('')}`;
    const command = 'adjust --file - --id migration --reason Kong';

    const bad = await usage(
      app,
      command,
      `${file}1.5;team-1\r\n2;${KEY}\r\n3;team-0\r\n-9;key-7\r\n`,
    );
    assert.equal(bad.code, 1);
    assert.match(bad.stderr, /^sluice: row 602: units is invalid .*\nsluice: row 603: no customer/);
    assert.match(bad.stderr, /row 604: team-0: row 2 has the same ID /);
    assert.match(bad.stderr, /row 605: team-7: .*\n.* because 4 rows are invalid\n$/);
    assert.ok(!bad.stderr.includes('key-7'));
    assert.ok(!bad.stderr.includes(KEY));
    assert.match((await usage(app, `${command} --dry-run`, file)).stdout, /^would store 600 /);
    const remarks = await usage(app, `${command} --dry-run`, 'client,units,notes\nkey-1,3,x\n');
    assert.equal(remarks.code, 0);
    assert.match(remarks.stderr, /warning: column 3 \("notes"\) is ignored/);
    for (const name of ['Billing period', 'peroid']) {
      const { stderr } = await usage(app, command, `client,units,${name}\nkey-1,3,last\n`);
      assert.match(stderr, /rename it to period/);
    }
    await listWith(app, 0);

    const stored = await usage(app, command, file);
    assert.equal(stored.stdout, 'stored 600 adjustments, with 1800 units in total\n');
    assert.match((await usage(app, command, file)).stdout, /^stored 0 .* 600 had been stored/);
    await listWith(app, 1_800);
    assert.equal(await useUp(app, 'key-599'), 7);
  });

  it('needs the scope all and Redis, as an acknowledgment does', async () => {
    const token = 'a-token-with-at-least-32-characters';
    const tokens = { billing: { token, may: ['read', 'customers', 'block'] } };
    const config = { ...configOf({}), redis: undefined };
    await using guarded = await startInProcess({
      ...config,
      admin: { listen: '127.0.0.1:0', tokens },
    });
    await using app = await startInProcess(config);
    const adjustments = [{ client: 'acme', units: 1, id: 'a', reason: 'r' }];

    for (const [route, body] of Object.entries({
      adjustments: { adjustments },
      acknowledgments: {},
    })) {
      const path = `/v1/limits/monthly/usage/${route}`;
      const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
      const options = { method: 'POST', path, headers, body: JSON.stringify(body) };
      assert.equal((await request({ port: guarded.adminPort, ...options })).status, 403);
      assert.match((await send(app, 'POST', path, body)).text(), /"status":409.*needs Redis/);
    }
  });
});

describe('sluice usage list', () => {
  it('exits with 1 after a loss, until the loss is acknowledged on any instance', async () => {
    await using redis = await startRedis();
    await using a = await startInProcess(configOf({ url: redis.url }));
    await using b = await startAsChildProcess({
      config: { ...configOf({ url: redis.url }), workers: 2 },
    });
    await register(a, KEY, { label: 'ACME', team: 'acme' });
    await register(a, 'other', { team: 'globex' });
    await Promise.all([call(a), call(a, 'other')]);
    assert.equal((await adjust(b, 2, 'migration')).status, 200);
    await listWith(a, 4);

    const one = await usage(b, `list ${KEY}`);
    assert.match(
      one.stdout,
      /^KEY +LABEL +UNITS +ADJUSTED +QUOTA +FROM +TO\nacme +acme +3 +2 +10 .*\n$/,
    );
    assert.equal(one.code, 0);

    const isWarned = async (): Promise<boolean> =>
      (await request({ port: a.adminPort, path: '/v1/snapshot' })).text().includes('usageGap');
    await redis.cli('DEL', ...(await redis.cli('KEYS', '*:usage-adjusted:*')).split('\n'));
    const [csv, json] = await Promise.all([usage(a, 'list --csv'), usage(a, 'list --json')]);
    assert.deepEqual([csv.code, json.code], [1, 1]);
    assert.match(csv.stdout, /^key,label,units,.*,adjustedUnits\r\n(".*"\r\n){2}$/);
    assert.match(csv.stderr, /^sluice: the period is incomplete: .* sluice usage acknowledge /);
    assert.ok((JSON.parse(json.stdout) as UsageListBody).incompleteSince);

    await eventually('the status warns', isWarned);

    const acknowledged = await usage(b, 'acknowledge');
    assert.match(acknowledged.stdout, /^acknowledged that usage may be missing from /);
    assert.equal((await usage(a, 'list --csv')).code, 0);
    await eventually('the warning has ended', async () => !(await isWarned()));
  });

  it('stays marked while a crashed process may still deliver its usage', async () => {
    await using redis = await startRedis();
    await using app = await startInProcess(configOf({ url: redis.url }));
    const now = String(Date.now());
    const unaccounted = 'sluice:{fleet}:usage-unaccounted';
    await redis.cli('ZADD', unaccounted, now, 'from crashed', now, 'to crashed');

    const { code, stderr } = await usage(app, 'acknowledge');
    assert.equal(code, 1);
    assert.match(stderr, /the period stays marked from /);
    assert.ok((await listWith(app, 0)).incompleteSince);
  });
});
