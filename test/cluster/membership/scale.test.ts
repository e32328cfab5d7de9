/**
 * With 10,000 peers, an instance sends no more messages and needs no more CPU time per tick than
 * with a few.
 */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Channel, Receiver } from '../../../src/cluster/cluster.ts';
import { Swim } from '../../../src/cluster/membership/swim.ts';
import {
  readMessage,
  readSyncResponse,
  startMessage,
  startRequest,
  writeUpdate,
} from '../../../src/cluster/membership/swim-messages.ts';
import { PeerError } from '../../../src/core/errors.ts';
import { silentLogger } from '../../../src/core/logger.ts';
import { seededRandom } from '../../../src/core/random.ts';
import { VirtualClock } from '../../../src/core/virtual-clock.ts';
import { addressOf } from './virtual-cluster.ts';

const MAX_PAYLOAD = 1_300;
const MAX_EXCHANGE = 100_000;
const TICK = 200;
const self = { address: '10.255.0.1:7946', incarnation: 1_000 };

/** An instance that knows `count` peers, all of which respond to every ping immediately. */
function among(count: number) {
  const clock = new VirtualClock();
  let receiver: Receiver | undefined;
  const pings = new Map<string, number>();
  const sizes: number[] = [];
  const channel: Channel = {
    maxPayload: MAX_PAYLOAD,
    maxRequest: MAX_EXCHANGE,
    send: (to, payload) => {
      sizes.push(payload.length);
      const message = readMessage(payload);
      if (message.kind !== 'ping') return;
      pings.set(to, (pings.get(to) ?? 0) + 1);
      const ack = startMessage({ kind: 'ack', sequence: message.sequence }, MAX_PAYLOAD).view();
      clock.after(1, () => receiver?.message({ address: to, incarnation: 1 }, ack));
    },
    request: () => Promise.reject(new PeerError('no response', false)),
    receive: (given) => {
      receiver = given;
    },
  };
  const random = seededRandom(count);
  const telemetry = { peerMessageRejected: () => {} };
  const swim = new Swim({ self, channel, clock, random, logger: silentLogger, telemetry });
  const addresses = Array.from({ length: count }, (_, i) => addressOf(i));
  const request = startRequest('state', 1_000_000);
  for (const address of addresses) {
    writeUpdate(request, { address, incarnation: 1, refutation: 0, state: 'alive', ageMs: 0 });
  }
  const response =
    receiver?.request({ address: addressOf(0), incarnation: 1 }, request.view()) ??
    new Uint8Array();
  swim.start();
  return { clock, swim, pings, sizes, addresses, response, receiver };
}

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

it('a tick takes as long with 10,000 peers as with 100', () => {
  const [few, many] = [among(100), among(10_000)];
  const cost = ({ clock }: ReturnType<typeof among>): number => {
    const start = process.cpuUsage();
    clock.advance(5_000 * TICK);
    const { user, system } = process.cpuUsage(start);
    return user + system;
  };
  for (const instance of [few, many]) cost(instance);
  const ratios = [0, 1, 2, 3, 4].map(() => cost(many) / cost(few)).sort((a, b) => a - b);
  // CPU caches have room for 100 peers, not for 10,000. A loop over all would cost 100 times as
  // much.
  assert.ok((ratios[2] ?? 0) < 8, `${ratios.map((ratio) => ratio.toFixed(1))}`);
});
