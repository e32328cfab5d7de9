/** Compares the ranking of clients with a plain count, in random histories. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import fc from 'fast-check';
import { ClientHoldings } from '../../src/overload/client-holdings.ts';

it('takes from the largest client if that has over 16, and over twice as many', () => {
  const change = fc.record({ client: fc.nat(3), by: fc.integer({ min: -12, max: 20 }) });
  const property = fc.property(fc.array(change), fc.nat(20), (changes, newcomer) => {
    const holdings = new ClientHoldings<{ client: number }>();
    const held: { client: number }[][] = [[], [], [], []];
    for (const { client, by } of changes) {
      const items = held[client] ?? [];
      for (const item of items.splice(0, Math.max(0, -by))) holdings.delete(`${client}`, item);
      for (let i = 0; i < by; i++) {
        const item = { client };
        items.push(item);
        holdings.add(`${client}`, item);
      }

      const largest = Math.max(...held.map(({ length }) => length));
      const victim = holdings.victimFor(newcomer, () => 0);
      const expected = largest > 16 && largest > 2 * newcomer ? largest : undefined;
      assert.equal(victim && held[victim.client]?.length, expected);
      assert.equal(holdings.countOf(`${client}`), items.length);
    }
  });
  fc.assert(property);
});

it('compares few items in a search, and reaches the others in later searches', () => {
  const holdings = new ClientHoldings<number>();
  for (let item = 0; item < 2_500; item++) holdings.add('large', item);

  let compared = 0;
  const lossOf = (item: number): number => {
    compared++;
    return item === 70 ? 0 : 1;
  };
  const victims = Array.from({ length: 3 }, () => holdings.victimFor(0, lossOf));
  assert.ok(victims.includes(70));
  assert.ok(compared < 100);
});
