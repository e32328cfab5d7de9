/** What customers see of their quota, through a whole instance. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { request } from '../../support/clients/http.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';

const MONTHLY = {
  key: 'header:x-api-key',
  rate: '1000/1mo',
  calendar: { timeZone: 'Europe/Berlin', firstDay: MID_MONTH.firstDay },
};

describe('customers', () => {
  it('see their remaining quota', async () => {
    await using app = await startInProcess({
      routes: [
        { match: { path: '/usage' }, usage: ['monthly'] },
        { respond: { status: 204 }, limits: ['monthly'] },
      ],
      limits: { monthly: MONTHLY },
    });
    const get = (path: string, key: string) =>
      request({ port: app.port, path, headers: { 'x-api-key': key } });
    await get('/', 'a');
    for (const [key, remaining] of [
      ['a', 999],
      ['b', 1000],
      ['a', 999],
    ] as const) {
      const reply = await get('/usage', key);
      assert.deepEqual([reply.status, reply.header('cache-control')], [200, 'no-store']);
      const { limits } = reply.json() as { limits: { resetsAt: string }[] };
      const { resetsAt = '', ...quota } = limits[0] ?? {};
      assert.deepEqual(quota, { limit: 'monthly', rate: '1000/1mo', quota: 1000, remaining });
      const reset = new Intl.DateTimeFormat('en-GB', {
        dateStyle: 'short',
        timeStyle: 'short',
        timeZone: 'Europe/Berlin',
      });
      const midnight = new RegExp(`^0?${MID_MONTH.firstDay}/.*, 00:00$`);
      assert.match(reset.format(new Date(resetsAt)), midnight);
    }
  });
});

describe('the usage route', () => {
  interface Quota {
    readonly limit: string;
    readonly rate: string;
    readonly remaining: number;
    readonly resetsAt: string;
    readonly bannedUntil?: string;
  }

  function startWith(limits: Record<string, object>, settings = {}) {
    const names = Object.keys(limits);
    const routes = [
      { match: { path: '/usage' }, usage: names },
      { respond: { status: 204 }, limits: names },
    ];
    return startInProcess({ routes, limits, ...settings });
  }

  async function quotasAt(port: number): Promise<readonly Quota[]> {
    return ((await request({ port, path: '/usage' })).json() as { limits: Quota[] }).limits;
  }

  it('shows a banned key when each rate allows requests again', async () => {
    const ban = { for: '10m', after: 1 };
    await using app = await startWith({ api: { key: 'ip', rate: ['1/1h', '10/1d'], ban } });
    const { port } = app;
    await request({ port });
    assert.ok((await quotasAt(port)).every((quota) => !('bannedUntil' in quota)));

    assert.equal((await request({ port })).status, 429);
    const quotas = await quotasAt(port);
    const hourly = quotas.find(({ rate }) => rate === '1/1h');
    const daily = quotas.find(({ rate }) => rate === '10/1d');
    assert.ok(hourly && daily);
    assert.deepEqual([hourly.remaining, daily.remaining], [0, 0]);

    // The daily quota returns with the end of the ban, but the hourly one is used up for longer.
    const minutesUntil = (time: string) => (Date.parse(time) - systemClock.now()) / 60_000;
    assert.equal(daily.resetsAt, daily.bannedUntil);
    assert.ok(minutesUntil(daily.resetsAt) > 9 && minutesUntil(daily.resetsAt) < 12);
    assert.ok(minutesUntil(hourly.resetsAt) > 55);
  });

  it('logs its 503 as an error with a cause while Redis is down', async () => {
    const redis = { url: `redis://127.0.0.1:${await freePort()}` };
    await using app = await startWith({ api: { key: 'ip', rate: '1/1h' } }, { redis });
    assert.equal((await request({ port: app.port, path: '/usage' })).status, 503);

    const line = await eventually('the request is logged', () =>
      logLines(app).find(({ path }) => path === '/usage'),
    );
    assert.deepEqual([line['outcome'], line['error']], ['error', 'usage_unavailable']);
    assert.match(String(line['cause']), /cannot be reached/);
  });

  it('hides limits in shadow mode', async () => {
    const api = { key: 'ip', rate: '1/1h' };
    await using app = await startWith({ api, trial: { ...api, mode: 'shadow' } });
    const names = (await quotasAt(app.port)).map(({ limit }) => limit);
    assert.deepEqual(names, ['api']);
  });

  it('shows no limit to an exempt client', async () => {
    const limits = { all: { key: 'global', rate: '1/1h' } };
    await using app = await startWith(limits, { exempt: ['127.0.0.1'] });
    assert.deepEqual(await quotasAt(app.port), []);
  });
});
