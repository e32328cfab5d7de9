/** Which IP address of a name the next socket tries first. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { AddressOrder } from '../../../src/base/network/address-order.ts';

const [A, B, C] = ['192.0.2.1', '192.0.2.2', '192.0.2.3'];

function firstOf(order: AddressOrder, ...addresses: readonly string[]): string | undefined {
  return order.sort(addresses.map((address) => ({ address, family: 4 })))[0]?.address;
}

it('follows DNS until an address is skipped', () => {
  const order = new AddressOrder();
  assert.deepEqual([firstOf(order, A, B), firstOf(order, A, B), firstOf(order, B, A)], [A, A, B]);
});

it('tries the addresses in turn, also if the name server rotates them', () => {
  const order = new AddressOrder();
  const tried = [
    [A, B],
    [B, A],
    [B, A],
    [A, B],
  ].map((answer) => {
    const first = firstOf(order, ...answer);
    order.skip();
    return first;
  });
  assert.deepEqual(tried, [A, B, A, B]);
});

it('skips no address for an attempt that has timed out during its lookup', () => {
  const order = new AddressOrder();
  firstOf(order, A, B, C);
  assert.deepEqual([order.skip(), order.skip()], [true, false]);
  assert.equal(firstOf(order, A, B, C), B);
});

it('has nothing to skip if the name has one address', () => {
  const order = new AddressOrder();
  firstOf(order, A);
  assert.equal(order.skip(), false);
});

for (const [count, expected] of [
  [3, 3],
  [60, 5],
] as const) {
  it(`tries ${expected} of ${count} dead addresses without a pause, and only once`, () => {
    const order = new AddressOrder();
    const addresses = Array.from({ length: count }, (_, i) => `192.0.2.${i}`);
    const countAttempts = (): number => {
      firstOf(order, ...addresses);
      return order.skip() && order.mayRetryImmediately ? 1 + countAttempts() : 1;
    };
    assert.deepEqual([countAttempts(), countAttempts()], [expected, 1]);
  });
}

it('stops trying without a pause if each answer has new addresses', () => {
  const order = new AddressOrder();
  for (let i = 0; i < 2; i++) {
    firstOf(order, `192.0.2.${i}`, `198.51.100.${i}`);
    order.skip();
  }
  assert.equal(order.mayRetryImmediately, false);
});

it('forgets an address that has left the name, because a new server may get it', () => {
  const order = new AddressOrder();
  firstOf(order, A, B);
  order.skip();
  firstOf(order, B, C);
  assert.equal(firstOf(order, A, B), A);
});
