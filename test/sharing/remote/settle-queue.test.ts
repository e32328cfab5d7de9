/** The rounds in which postponed corrections are sent, with a store that refuses some of them. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { NotExecutedError } from '../../../src/base/vocabulary/store-errors.ts';
import type { Phase, Settlement } from '../../../src/sharing/remote/counter-store.ts';
import type { SettleQueueOptions } from '../../../src/sharing/remote/settle-queue.ts';
import { SettleQueue } from '../../../src/sharing/remote/settle-queue.ts';

const POLICY = { algorithm: 'fixed-window', limit: 1_000, windowMs: 3_600_000 } as const;
/** More refunds than one round takes. */
const REFUSED_REFUNDS = 200;
/** The queue retries every 200 ms, so this is the time of one attempt. */
const ONE_ATTEMPT_MS = 390;

/** Returns a queue whose nodes are down, and the counters of the corrections that it sends. */
function startQueue() {
  const clock = new VirtualClock();
  const nodes: { phase: Phase } = { phase: 'down' };
  const sent: string[] = [];
  const store = {
    slotOf: (counter: string) => (counter === 'refused' ? 0 : 1),
    nodeOf: (slot: number) => `node ${slot}`,
    together: (send: () => void) => send(),
    async settle(batch: readonly Settlement[]): Promise<void> {
      sent.push(...batch.map(({ counter }) => counter));
      if (batch[0]?.counter === 'refused') throw new NotExecutedError('SLUICE_STORE_REPLY', 'BUSY');
    },
  };
  const queue = new SettleQueue({
    clock,
    store,
    timeoutMs: 250,
    nodes: { phaseOf: () => nodes.phase },
    uncertain: { report: () => {} },
    isHeld: () => false,
    liveProcesses: () => 1,
  } as unknown as SettleQueueOptions);
  return { clock, nodes, sent, queue };
}

it('refunds that a node refuses are tried once per retry, and hold up no other node', async () => {
  const { clock, nodes, sent, queue } = startQueue();
  for (let i = 0; i < REFUSED_REFUNDS; i++)
    queue.refund({ counter: 'refused', policy: POLICY }, 1, 0);
  queue.refund({ counter: 'accepted', policy: POLICY }, 1, 0);
  for (let ms = 0; ms < ONE_ATTEMPT_MS; ms++) {
    clock.advance(1);
    await setImmediate();
    nodes.phase = 'serving';
  }

  const countOf = (counter: string): number => sent.filter((each) => each === counter).length;
  assert.deepEqual([countOf('refused'), countOf('accepted')], [REFUSED_REFUNDS, 1]);
});

it('the refunds of a counter that is about to be restored do not wait for a round', () => {
  const { nodes, sent, queue } = startQueue();
  const restored = { counter: 'restored', policy: POLICY };
  const other = { counter: 'other', policy: POLICY };
  queue.refund(other, 1, 0);
  queue.refund(restored, 1, 0);
  queue.flushFor([]);
  assert.ok(queue.hasPostponed(restored));

  nodes.phase = 'restoring';
  queue.flushFor([restored]);
  assert.deepEqual(sent, ['restored']);
  assert.ok(queue.hasPostponed(other));
});
