/** A monthly quota follows the billing period of each customer. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { gzipSync } from 'node:zlib';
import { ANONYMOUS } from '../../../src/customers/callers.ts';
import { facts } from '../../support/instances/limiter.ts';
import { eventually } from '../../support/time/eventually.ts';
import { plans, rates } from './limit-with-plans.ts';

describe('a monthly quota', () => {
  const monthly = { ...rates('1000/1mo'), calendar: { timeZone: 'Europe/Berlin', firstDay: 15 } };

  it('has a policy for each period and first day', async () => {
    const { quota, clock, local } = plans(monthly);
    clock.advance(Date.parse('2026-03-14T22:59:59Z') - clock.now());
    const ends: unknown[] = [];
    const policy = () => local.groups.at(-1)?.[0]?.policy;
    await quota('a');
    const first = policy();
    await quota('b');
    assert.equal(policy(), first);
    ends.push(first);
    clock.advance(1_000);
    await quota('a');
    ends.push(policy());
    await quota('a', undefined, { customer: { firstDay: 1 } });
    ends.push(policy());
    assert.deepEqual(
      ends.map((each) => new Date((each as { end: number }).end).toISOString()),
      ['2026-03-14T23:00:00.000Z', '2026-04-14T22:00:00.000Z', '2026-03-31T22:00:00.000Z'],
    );
  });

  it('resets once a month for a team whose members have other first days', async () => {
    const { quota, clock, local } = plans({
      ...monthly,
      key: [[{ kind: 'customer', name: 'team' }]],
    });
    clock.advance(Date.parse('2026-03-20T00:00:00Z') - clock.now());
    for (const firstDay of [1, 25])
      await quota('a', undefined, { customer: { team: 'x', firstDay } });
    const ends = local.groups.map(
      ([charge]) => (charge?.policy as { end?: number } | undefined)?.end,
    );
    assert.deepEqual(new Set(ends), new Set([Date.parse('2026-04-14T22:00:00Z')]));
  });

  it('is not shown to clients without limits', async () => {
    const { set, request } = plans(monthly);
    const sent = request('a');
    const exempt = { ...ANONYMOUS, isExempt: true };
    assert.deepEqual((await set.decide(sent, { caller: exempt })).headers, []);
  });

  it('counts the usage of every customer, but not denials and preflights', async () => {
    const { quota, clock, used, set, compiled } = plans({ ...monthly, ...rates('2/1mo') });
    clock.advance(Date.parse('2026-03-20T00:00:00Z') - clock.now());
    const period = [Date.parse('2026-03-14T23:00:00Z'), Date.parse('2026-04-14T22:00:00Z')]
      .map((at) => at / 1_000)
      .join('-');
    for (const _ of [1, 2, 3]) await quota('a');
    await quota('b', 'enterprise');
    await quota('c', undefined, { isExempt: true });
    const preflight = {
      origin: 'https://a',
      'access-control-request-method': 'GET',
      'x-api-key': 'd',
    };
    (await set.decide(facts({ method: 'OPTIONS', headers: preflight }))).charges?.settle();
    const add = (key: string) =>
      `per-client:${period} ${compiled.recordId('per-client', key)?.key} 1`;
    assert.deepEqual(used, [add('a'), add('a'), add('b'), add('c')]);
  });

  it('counts the usage of a compressed response once its cost has been read', async () => {
    const cost = { request: 0, response: { body: 'credits' } };
    const { set, used, request } = plans({ ...monthly, ...rates('1000/1mo'), cost });
    const { charges } = await set.decide(request('a'));
    charges?.meter?.begin(200, ['Content-Encoding', 'gzip']);
    charges?.meter?.data(gzipSync('{"credits":7}'));
    charges?.meter?.end();
    charges?.settle();
    await eventually('the usage is counted', () => used.length > 0 || undefined);
    assert.deepEqual(
      used.map((text) => text.split(' ').at(-1)),
      ['7'],
    );
  });
});
