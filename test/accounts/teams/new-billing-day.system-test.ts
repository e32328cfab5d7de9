/**
 * A new billing day applies immediately if, and only if, the team has used nothing this month. The
 * counters and the usage are in a real Redis, so the tests run on today's date.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { periodAt } from '../../../src/base/calendar.ts';
import type { UsageRow } from '../../../src/extensions/usage/usage-schema.ts';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { clientOf, MONTHLY, TEAM_SHOP } from '../../support/instances/team-shop.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const NEW_DAY = MID_MONTH.firstDay + 2;
const endOfMonth = (firstDay: number): string =>
  new Date(periodAt(Date.now(), 'mo', { timeZone: 'UTC', firstDay }).end).toISOString();
const OLD_END = endOfMonth(MID_MONTH.firstDay);
const NEW_END = endOfMonth(NEW_DAY);

/** Starts a shop in which each team has a key with the team's name. */
async function start(url: string, limit: object = {}) {
  const limits = ['monthly'];
  const charge = { status: ['2xx'] };
  const upstream = await startUpstream(({ url: path }, response) => {
    response.writeHead(path === '/broken' ? 500 : 200).end();
  });
  const app = await startInProcess({
    ...TEAM_SHOP,
    redis: { url, timeout: PATIENCE },
    upstreams: { api: { servers: [`http://127.0.0.1:${upstream.port}`] } },
    routes: [
      { match: { path: '/usage' }, usage: limits, requireCustomer: true },
      { upstream: 'api', requireCustomer: true, limits },
    ],
    limits: { monthly: { ...MONTHLY, calendar: MID_MONTH, charge, ...limit } },
  });
  const shop = clientOf(app);
  for (const team of ['acme', 'globex']) await shop.ok('PUT', `/v1/customers/${team}`, { team });

  const get = (path: string, team: string) =>
    request({ port: app.port, path, headers: { 'x-api-key': team } });
  const rowsOf = async (team: string): Promise<UsageRow[]> => {
    const { usage } = await shop.ok('GET', '/v1/limits/monthly/usage');
    return (usage as UsageRow[]).filter(({ label }) => label === team);
  };
  /** Sends a request, and waits until the usage list has it. */
  const use = async (team: string): Promise<void> => {
    const units = async () => (await rowsOf(team)).reduce((sum, row) => sum + row.units, 0);
    const before = await units();
    assert.equal(await shop.statusOf(team), 200);
    await eventually('the usage is stored', async () => (await units()) > before);
  };

  return {
    ...shop,
    get,
    use,
    /** Sets the new day, and returns the end of the quota and of each row after a request. */
    async endsAfterNewDay(team: string): Promise<(string | undefined)[]> {
      await shop.ok('PATCH', `/v1/teams/${team}`, { firstDay: NEW_DAY });
      await use(team);
      const quotas = (await get('/usage', team)).json() as { limits: { resetsAt: string }[] };
      return [quotas.limits[0]?.resetsAt, ...(await rowsOf(team)).map(({ to }) => to)];
    },
    async [Symbol.asyncDispose]() {
      await app[Symbol.asyncDispose]();
      await upstream[Symbol.asyncDispose]();
    },
  };
}

/** The end of a quota is calculated from two clocks, so only its nearest midnight is exact. */
function assertEnds(ends: readonly (string | undefined)[], expected: string): void {
  const dayOf = (time = ''): string => new Date(Date.parse(time) + 43_200_000).toISOString();
  const dates = (times: typeof ends) => times.map((time) => dayOf(time).slice(0, 10));
  assert.deepEqual(dates(ends), dates([expected, expected]));
}

describe('a new billing day', () => {
  it('applies to a signup in a month that a crash has marked', async () => {
    await using redis = await startRedis();
    await using shop = await start(redis.url);
    const now = String(Date.now());
    const unaccounted = 'sluice:{fleet}:usage-unaccounted';
    await redis.cli('ZADD', unaccounted, now, 'from crashed', now, 'to crashed');
    assert.ok((await shop.ok('GET', '/v1/limits/monthly/usage'))['incompleteSince']);

    assertEnds(await shop.endsAfterNewDay('acme'), NEW_END);
  });

  for (const key of [
    ['customer:team', 'method'],
    ['method', 'header:x-org|customer:team'],
  ]) {
    it(`waits only for a team with usage, under the key [${key}]`, async () => {
      await using redis = await startRedis();
      await using shop = await start(redis.url, { key });
      await shop.use('globex');

      assertEnds(await shop.endsAfterNewDay('acme'), NEW_END);
      assertEnds(await shop.endsAfterNewDay('globex'), OLD_END);
    });
  }

  it('applies to the quota and the invoice after a free request', async () => {
    await using redis = await startRedis();
    await using shop = await start(redis.url);
    assert.equal((await shop.get('/broken', 'acme')).status, 500);
    await eventually('the request is refunded', async () => {
      const reply = await shop.admin('GET', '/v1/limits/monthly/keys/acme');
      return !reply.text().includes('"present":true');
    });

    assertEnds(await shop.endsAfterNewDay('acme'), NEW_END);
  });

  it('waits in the quota and the invoice after a reset or a full credit', async () => {
    await using redis = await startRedis();
    await using shop = await start(redis.url);
    await Promise.all([shop.use('acme'), shop.use('globex')]);
    await shop.ok('DELETE', '/v1/limits/monthly/keys/acme');
    const adjustments = [{ client: 'globex', units: -1, id: 'credit', reason: 'outage' }];
    await shop.ok('POST', '/v1/limits/monthly/usage/adjustments', { adjustments });

    assertEnds(await shop.endsAfterNewDay('acme'), OLD_END);
    assertEnds(await shop.endsAfterNewDay('globex'), OLD_END);
  });

  it('is refused while the usage cannot be read', async () => {
    await using redis = await startRedis();
    await using shop = await start(redis.url);
    const { start: from, end } = periodAt(Date.now(), 'mo', {
      timeZone: 'UTC',
      ...MID_MONTH,
    });
    const usage = `sluice:{fleet}:usage:monthly:${from / 1_000}-${end / 1_000}`;
    await redis.cli('SET', usage, 'not a sorted set');

    const refused = await shop.admin('PATCH', '/v1/teams/acme', { firstDay: NEW_DAY });
    assert.match(refused.text(), /"status":503.*nothing was changed/);
    assert.equal((await shop.admin('GET', '/v1/teams/acme')).status, 404);

    await redis.cli('DEL', usage);
    assertEnds(await shop.endsAfterNewDay('acme'), NEW_END);
  });
});
