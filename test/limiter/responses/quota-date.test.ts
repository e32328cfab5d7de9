/** A 429 for a calendar quota names the date on which the quota returns. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { PATIENCE } from '../../support/time/patience.ts';
import { systemClockWith } from '../../support/time/system-clock-with.ts';

/** Starts an instance whose only route has these limits. */
async function start(limits: object, now?: string, settings: object = {}) {
  const app = await startInProcess(
    {
      customers: 'header:x-api-key',
      routes: [{ respond: {}, limits: Object.keys(limits) }],
      limits,
      ...settings,
    },
    now === undefined ? undefined : systemClockWith({ now: () => Date.parse(now) }),
  );
  const send = (headers: Record<string, string> = {}) =>
    request({ port: app.port, headers: { 'x-api-key': 'ada', ...headers } });
  return {
    send,
    admin: (method: string, path: string, body: object) =>
      request({
        port: app.adminPort,
        method,
        path,
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(body),
      }),
    /** Sends requests until one is denied, and returns its `detail`. */
    async denial(): Promise<string> {
      for (;;) {
        const reply = await send();
        if (reply.status !== 200) return (reply.json() as { detail: string }).detail;
      }
    },
    [Symbol.asyncDispose]: () => app[Symbol.asyncDispose](),
  };
}

const NOW = '2031-03-09T18:00:00.123Z';
const MONTHLY = { key: 'ip', rate: '1/1mo' };
const inZone = (timeZone: string, rate: unknown = '1/1mo') => ({
  key: 'ip',
  rate,
  calendar: { timeZone },
});

describe('the 429 of a calendar quota', () => {
  for (const [subject, limits, advice] of [
    ['a month in UTC', { a: MONTHLY }, 'on 2031-04-01 at 00:00 UTC'],
    [
      'a month that ends in summer time',
      { a: inZone('Europe/Berlin') },
      'on 2031-04-01 at 00:00 UTC+02:00',
    ],
    ['a day', { a: inZone('America/St_Johns', '1/1d') }, 'on 2031-03-10 at 00:00 UTC-02:30'],
    ['a week', { a: inZone('Pacific/Auckland', '1/1w') }, 'on 2031-03-17 at 00:00 UTC+13:00'],
    ['a spent day only', { a: inZone('UTC', ['1/1d', '9/1mo']) }, 'on 2031-03-10 at 00:00 UTC'],
    [
      'the later of two quotas',
      { a: inZone('Asia/Tokyo'), b: inZone('America/New_York') },
      'on 2031-04-01 at 00:00 UTC-04:00',
    ],
    ['a limit that waits', { a: { ...MONTHLY, wait: '1s' } }, 'on 2031-04-01 at 00:00 UTC'],
    ['a quota that returns soon', { a: inZone('Asia/Kolkata', '1/1d') }, 'in 30 minutes'],
    [
      'a token bucket that takes longer',
      { a: MONTHLY, b: { key: 'ip', rate: '1/30d', algorithm: 'token-bucket' } },
      'in 720 hours',
    ],
  ] as const) {
    it(`says "${advice}" for ${subject}`, async () => {
      await using app = await start(limits, NOW);
      assert.equal(await app.denial(), `Rate limit exceeded. Retry ${advice}.`);
    });
  }

  it('names the date on the page for browsers', async () => {
    await using app = await start({ a: MONTHLY }, NOW);
    await app.denial();
    const page = await app.send({ accept: 'text/html' });
    assert.match(page.text(), /<p>Retry on 2031-04-01 at 00:00 UTC\.<\/p>/);
  });

  it('names the end of the ban instead, if the client is banned', async () => {
    await using app = await start({ a: { ...MONTHLY, ban: '24d' } }, NOW);
    await app.denial();
    assert.match(await app.denial(), /banned .* Retry in 576 hours\.$/);
  });

  it('follows the billing day of each team', async () => {
    await using app = await start({ a: { key: 'customer:team', rate: '1/1mo' } }, NOW);
    for (const [firstDay, date] of [
      [5, '2031-04-05'],
      [20, '2031-03-20'],
    ]) {
      await app.admin('PUT', `/v1/teams/from-${firstDay}`, { firstDay });
      await app.admin('PUT', '/v1/customers/ada', { team: `from-${firstDay}` });
      assert.equal(await app.denial(), `Rate limit exceeded. Retry on ${date} at 00:00 UTC.`);
    }
  });

  it('names the end of the running period after the first day has changed', async () => {
    await using app = await start({ a: { key: 'header:x-api-key', rate: '1/1mo' } }, NOW);
    await app.admin('PUT', '/v1/customers/ada', { firstDay: 25 });
    await app.denial();
    await app.admin('PUT', '/v1/customers/ada', { firstDay: 15 });
    assert.match(await app.denial(), /Retry on 2031-03-25 at 00:00 UTC\.$/);
  });

  it('is the same from Redis and from the cache of denials', async () => {
    await using redis = await startRedis();
    await using app = await start({ a: { ...MONTHLY, calendar: MID_MONTH } }, undefined, {
      redis: { url: redis.url, timeout: PATIENCE },
    });
    const day = String(MID_MONTH.firstDay).padStart(2, '0');
    const first = await app.denial();
    assert.match(first, new RegExp(`Retry on \\d{4}-\\d\\d-${day} at 00:00 UTC\\.$`));
    assert.equal(await app.denial(), first);
  });
});
