/** What customers see of their quota, through a whole instance. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { startApp } from '../../support/app.ts';
import { request } from '../../support/http.ts';

const MONTHLY = {
  key: 'header:x-api-key',
  rate: '1000/1mo',
  calendar: { timeZone: 'Europe/Berlin', firstDay: 15 },
};

describe('customers', () => {
  it('see their remaining quota', async () => {
    await using app = await startApp({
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
      assert.match(reset.format(new Date(resetsAt)), /^15\/.*, 00:00$/);
    }
  });
});
