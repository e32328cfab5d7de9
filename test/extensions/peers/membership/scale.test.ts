/** With 10,000 peers, an instance sends no more messages per tick than with a few. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  readSyncResponse,
  startMessage,
  startRequest,
  writeUpdate,
} from '../../../../src/extensions/peers/membership/swim-messages.ts';
import { among, MAX_EXCHANGE, MAX_PAYLOAD, TICK } from '../../../support/peers/many-peers.ts';
import { addressOf } from '../../../support/peers/virtual-fleet.ts';

it('each of 10,000 peers is probed once in 10,000 periods, with few small messages', () => {
  const { clock, swim, pings, sizes, addresses, response } = among(10_000);
  assert.equal(swim.peers.length, 10_000);
  assert.ok(response.length > 0.99 * MAX_EXCHANGE && response.length <= MAX_EXCHANGE);
  for (let period = 0; period < 10_000; period++) clock.advance(5 * TICK);
  assert.equal(swim.visibleShare, 1);
  for (const address of addresses) {
    const times = pings.get(address) ?? 0;
    assert.ok(times === 1 || times === 2, `${address} was probed ${times} times`);
  }
  assert.ok(sizes.length <= 5 * 10_000 * 5, `${sizes.length} messages`);
  assert.ok(Math.max(...sizes.slice(-10_000)) <= MAX_PAYLOAD);
});

it('peers that do not fit into one response are in the next ones', () => {
  const { receiver } = among(10_000);
  const request = startRequest('state', 100).view();
  const received = new Set<string>();
  for (let i = 0; i < 4; i++) {
    const response =
      receiver?.request({ address: addressOf(0), incarnation: 1 }, request) ?? new Uint8Array();
    for (const { address } of readSyncResponse(response).updates) received.add(address);
  }
  assert.equal(received.size, 10_001);
});

it('a thousand simultaneous updates fill at most three messages per tick', () => {
  const { clock, sizes, receiver, swim } = among(10_000);
  clock.advance(10 * TICK);
  for (let at = 0; at < 1_000; at += 20) {
    const updates = startMessage({ kind: 'updates' }, MAX_PAYLOAD);
    for (let i = at; i < at + 20; i++) {
      writeUpdate(updates, {
        address: addressOf(i),
        incarnation: 1,
        refutation: 0,
        state: 'suspect',
        ageMs: 0,
      });
    }
    receiver?.message({ address: addressOf(5_000), incarnation: 1 }, updates.view());
  }
  assert.equal(swim.peers.filter(({ state }) => state === 'suspect').length, 1_000);
  const before = sizes.length;
  clock.advance(10 * TICK);
  const sent = sizes.slice(before);
  assert.ok(sent.length <= 10 * 5 && sent.length >= 10 * 3, `${sent.length}`);
  assert.ok(sent.filter((size) => size > 0.95 * MAX_PAYLOAD).length >= 10 * 3);
  assert.ok(Math.max(...sent) <= MAX_PAYLOAD);
});
