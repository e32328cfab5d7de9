/**
 * A monthly quota, as a client sees it. billing-periods.test.ts covers time zones and other first
 * days, and test/algorithms/calendar-window.test.ts covers the counter.
 */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { systemClockWith } from '../../support/time/system-clock-with.ts';

it('a client that has used up its month is throttled until the first of the next month', async () => {
  let now = Date.parse('2031-01-02T00:00:00Z');
  await using upstream = await startUpstream();
  await using app = await startInProcess(
    {
      upstreams: { shop: { servers: [upstream.url] } },
      routes: [{ upstream: 'shop', limits: ['monthly'] }],
      limits: { monthly: { key: 'ip', rate: '1/1mo' } },
    },
    systemClockWith({ now: () => now }),
  );
  const statusAt = async (time: string): Promise<number> => {
    now = Date.parse(time);
    return (await request({ port: app.port })).status;
  };

  assert.equal(await statusAt('2031-01-20T12:00:00Z'), 200);
  assert.equal(await statusAt('2031-01-31T23:59:59Z'), 429);
  assert.equal(await statusAt('2031-02-01T00:00:00Z'), 200);
  assert.equal(await statusAt('2031-02-01T00:00:01Z'), 429);
});
