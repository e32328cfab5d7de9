/** `sluice usage list --by`, and the thresholds of quotas, with real instances and a real Redis. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { UsageListBody } from '../../../src/extensions/usage/usage-schema.ts';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { runSluice, startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

type Instance = Pick<RunningApp, 'port' | 'adminPort' | 'stdout'>;

function configOf(redis: object): object {
  const plans = { pro: { rate: '100/1mo' } };
  return {
    redis: { ...redis, timeout: PATIENCE },
    customers: 'header:x-api-key',
    routes: [{ respond: { status: 204 }, requireCustomer: true, limits: ['monthly'] }],
    limits: { monthly: { key: 'customer:team', rate: '10/1mo', calendar: MID_MONTH, plans } },
  };
}

async function put({ adminPort: port }: Instance, path: string, record: object): Promise<void> {
  const headers = { 'content-type': 'application/json' };
  const reply = await request({ port, method: 'PUT', path, headers, body: JSON.stringify(record) });
  assert.equal(reply.status, 200, reply.text());
}

/** Waits until the key is known, and then sends all requests, each on a new connection. */
async function serve({ port }: Instance, key: string, count: number): Promise<void> {
  const isServed = async () =>
    (await request({ port, headers: { 'x-api-key': key } })).status === 204;
  for (let i = 0; i < count; i++) await eventually('the request is served', isServed);
}

/** Returns the rows, once they have this many units. */
function rowsBy({ adminPort: port }: Instance, by: 'day' | 'plan' | 'customer', units: number) {
  return eventually(`the list has ${units} units`, async () => {
    const reply = await request({ port, path: `/v1/limits/monthly/usage?by=${by}` });
    const rows = reply.status === 200 ? (reply.json() as UsageListBody).usage : [];
    if (rows.reduce((sum, row) => sum + row.units, 0) !== units) return undefined;
    return rows.map((row) => `${row.customerLabel || row[by]} ${row.units}`);
  });
}

function thresholdsOf(app: Instance): string[] {
  return logLines(app)
    .filter(({ msg }) => msg === 'usage: quota threshold reached')
    .map(({ client, plan, percent, quota }) => `${client} ${plan} ${percent}% of ${quota}`);
}

it('explains the bill of a team, with two workers on a cluster', async () => {
  await using cluster = await startRedisCluster({ replicas: 0 });
  const redis = { cluster: cluster.nodes.map(({ url }) => url) };
  await using app = await startAsChildProcess({
    config: { ...configOf(redis), workers: 2 },
  });
  await put(app, '/v1/customers/key-prod', { label: 'prod', team: 'acme' });
  await put(app, '/v1/customers/key-staging', { label: 'staging', team: 'acme' });

  await serve(app, 'key-prod', 7);
  await serve(app, 'key-staging', 3);
  assert.deepEqual(await rowsBy(app, 'customer', 10), ['prod 7', 'staging 3']);
  await put(app, '/v1/teams/acme', { plan: 'pro' });
  await serve(app, 'key-staging', 2);
  assert.deepEqual(await rowsBy(app, 'plan', 12), ['(default) 10', 'pro 2']);
  assert.match(String(await rowsBy(app, 'day', 12)), /^(\d{4}-\d\d-\d\d \d+,?){1,2}$/);

  await eventually('both thresholds are logged', () => thresholdsOf(app).length >= 2);
  assert.deepEqual(thresholdsOf(app).sort(), [
    'acme (default) 100% of 10',
    'acme (default) 80% of 10',
  ]);

  const args = ['usage', 'list', 'staging', '--limit', 'monthly', '--by', 'customer'];
  const env = { SLUICE_ADMIN_TOKEN: '' };
  const list = await runSluice([...args, '--admin', `127.0.0.1:${app.adminPort}`], { env });
  assert.match(list.stdout, /CUSTOMER LABEL +UNITS.*\n.* prod +7 .*\n.* staging +5 /);
  assert.match(list.stderr, /this is the usage of the whole team acme/);
});

it('leaves the last fifth of the memory to totals and thresholds', async () => {
  await using redis = await startRedis({ args: ['--maxmemory', '100mb'] });
  await using app = await startInProcess(configOf({ url: redis.url }));
  await put(app, '/v1/customers/key-prod', { label: 'prod', team: 'acme' });
  await serve(app, 'key-prod', 3);
  assert.deepEqual(await rowsBy(app, 'customer', 3), ['prod 3']);

  await redis.cli('SETRANGE', 'filler', String(82 * 2 ** 20), 'x');
  await serve(app, 'key-prod', 5);
  assert.deepEqual(await rowsBy(app, 'customer', 8), ['prod 3', '(other) 5']);
  await eventually('the threshold is logged', () => thresholdsOf(app).length === 1);

  // Without the permission for INFO, Sluice cannot know how full Redis is.
  await redis.cli('ACL', 'SETUSER', 'default', '-info');
  await serve(app, 'key-prod', 1);
  assert.deepEqual(await rowsBy(app, 'customer', 9), ['prod 4', '(other) 5']);
});
