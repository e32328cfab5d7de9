/** A reload does not take away the plans and the overrides that stored records depend on. */
import assert from 'node:assert/strict';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { runInProcess } from '../support/instances/command.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { clientOf, MONTHLY, startTeamShop, TEAM_SHOP } from '../support/instances/team-shop.ts';
import { startRedis } from '../support/servers/redis.ts';
import { PATIENCE } from '../support/time/patience.ts';

const BY_KEY = { key: 'header:x-api-key', rate: '2/1mo' };
const OVERRIDE = '/v1/limits/old/overrides/a';

/** Replaces settings by a rename, so that the file watcher never finds the file empty. */
function edit(file: string | undefined, settings: object): void {
  assert.ok(file);
  const edited = { ...JSON.parse(readFileSync(file, 'utf8')), ...settings };
  writeFileSync(`${file}.new`, JSON.stringify(edited));
  renameSync(`${file}.new`, file);
}

/** Returns the errors of a reload, or an empty string if the file is active. */
async function reload({ admin }: ReturnType<typeof clientOf>): Promise<string> {
  const reply = await admin('POST', '/v1/reload');
  if (reply.status === 200) return '';

  assert.equal(reply.status, 422, reply.text());
  return (reply.json() as { errors: string[] }).errors.join('\n');
}

function withPlans(...names: string[]): object {
  const plans = Object.fromEntries(names.map((name) => [name, { rate: '5/1mo' }]));
  return { limits: { monthly: { ...MONTHLY, plans } } };
}

function withLimits(...names: string[]): object {
  return {
    routes: [{ respond: {}, limits: names }],
    limits: Object.fromEntries(names.map((name) => [name, BY_KEY])),
  };
}

describe('a reload that removes a plan', () => {
  for (const workers of [1, 2]) {
    it(`fails as a whole until its customers have moved, with workers: ${workers}`, async () => {
      await using gateway = await startAsChildProcess({ config: { ...TEAM_SHOP, workers } });
      const shop = clientOf(gateway);
      await shop.ok('PUT', '/v1/customers/a', { team: 'acme', plan: 'pro' });

      edit(gateway.configFile, { ...withPlans('max', 'business'), block: ['127.0.0.1'] });
      const error = await reload(shop);
      assert.match(error, /^the file removes the plan pro, which 1 active customer has/);
      assert.match(error, /no part of the file .* blocks \(.*customer set --plan.*\)$/);
      assert.deepEqual([await shop.quotaOf('a'), await shop.quotaOf('a')], [5, 5]);

      const status = await runInProcess(['status', '--admin', gateway.adminUrl]);
      assert.ok(status.stdout.includes(error), status.stdout);
      const metrics = (await shop.admin('GET', '/metrics')).text();
      assert.match(metrics, /^sluice_config_reloads_total\{result="failure"\} [1-9]/m);

      await shop.ok('PATCH', '/v1/customers/a', { plan: 'max' });
      assert.equal(await reload(shop), '');
      assert.equal(await shop.statusOf('a'), 403);

      await gateway.stop();
      assert.match(gateway.stdout(), /removes the plan pro.*reload failed/);
      assert.doesNotMatch(gateway.stdout() + gateway.stderr(), /stack|\.ts:\d/);
    });
  }

  it('counts the customers that inherit a plan, and no expired customers', async () => {
    await using shop = await startTeamShop();
    await shop.ok('PUT', '/v1/teams/acme', { plan: 'pro' });
    await shop.ok('PUT', '/v1/customers/a', { team: 'acme', expires: '2090-01-07T00:00:00Z' });
    await shop.ok('PUT', '/v1/customers/b', { plan: 'max', expires: '2090-01-07T00:00:00Z' });

    edit(shop.app.configFile, withPlans('business'));
    assert.match(await reload(shop), /the plans max, pro, which 2 active customers have/);
    shop.goTo('2090-01-08');
    assert.equal(await reload(shop), '');
  });

  it('fails if one limit renames a plan that another limit keeps', async () => {
    const withMonthlyPlans = (...names: string[]) => ({
      routes: [{ respond: {}, limits: ['monthly', 'burst'] }],
      limits: {
        ...(withPlans(...names) as { limits: object }).limits,
        burst: { ...BY_KEY, rate: '9/1s', plans: { pro: {}, max: {} } },
      },
    });
    await using shop = await startTeamShop(withMonthlyPlans('pro', 'max'));
    await shop.ok('PUT', '/v1/customers/a', { team: 'acme', plan: 'pro' });

    edit(shop.app.configFile, withMonthlyPlans('business', 'max'));
    assert.match(await reload(shop), /removes the plan pro/);
    edit(shop.app.configFile, withMonthlyPlans('max'));
    assert.equal(await reload(shop), '');
  });

  it('knows what another instance has just changed, and ignores an older loss', async () => {
    await using redis = await startRedis();
    const shared = { ...TEAM_SHOP, redis: { url: redis.url, timeout: PATIENCE } };
    await using a = await startTeamShop(shared);
    await using b = await startTeamShop({ ...shared, ...withPlans('max', 'spare') });
    await a.ok('PUT', '/v1/customers/unknown-to-b', { team: 'acme', plan: 'pro' });

    edit(b.app.configFile, withPlans('spare'));
    await a.ok('PUT', '/v1/customers/a', { team: 'acme', plan: 'max' });
    assert.match(await reload(b), /the plan max, which 1 active customer has/);
    await a.ok('PATCH', '/v1/customers/a', { plan: 'pro' });
    assert.equal(await reload(b), '');
  });
});

describe('a reload that removes a limit with overrides', () => {
  it('fails if it adds another limit, and passes in two steps', async () => {
    await using shop = await startTeamShop(withLimits('old'));
    await shop.ok('PUT', OVERRIDE, { deny: true });

    edit(shop.app.configFile, withLimits('new'));
    const error = await reload(shop);
    assert.match(error, /^the file adds the limit new and removes the limit old, .* blocks \(/);
    assert.equal(await shop.statusOf('a'), 403);
    const status = await runInProcess(['status', '--admin', `127.0.0.1:${shop.app.adminPort}`]);
    assert.ok(status.stdout.includes(error), status.stdout);

    edit(shop.app.configFile, withLimits('old', 'new'));
    assert.equal(await reload(shop), '');
    edit(shop.app.configFile, withLimits('new'));
    assert.equal(await reload(shop), '');
  });

  it('passes once the overrides are removed or have expired', async () => {
    await using shop = await startTeamShop(withLimits('old'));
    await shop.ok('PUT', OVERRIDE, { deny: true });
    await shop.ok('PUT', `${OVERRIDE}2`, { deny: true, expires: '2090-01-07T00:00:00Z' });

    edit(shop.app.configFile, withLimits('new'));
    await shop.ok('DELETE', OVERRIDE);
    assert.match(await reload(shop), /removes the limit old/);
    shop.goTo('2090-01-08');
    assert.equal(await reload(shop), '');
  });
});
