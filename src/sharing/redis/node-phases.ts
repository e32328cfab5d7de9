/**
 * Records how far each node of Redis has recovered from a failure (its phase), and asserts that
 * phases change only in the order that `node-recovery.ts` draws. A healthy node is `serving`. After
 * it was `down`, this process is `asking` whether data was lost, `restoring` lost counters, and
 * `charging` the units that it has allowed meanwhile.
 */
import assert from 'node:assert/strict';
import type { Phase } from '../remote/counter-store.ts';

/** A failure, a reconnect or a reported loss can interrupt every phase. */
const INTERRUPTIONS: readonly Phase[] = ['down', 'asking', 'restoring'];

/** The other arrows of the drawing in `node-recovery.ts`. */
const NEXT_PHASES: Readonly<Record<Phase, readonly Phase[]>> = {
  down: [],
  asking: ['serving', 'charging'],
  restoring: ['charging'],
  charging: ['serving'],
  serving: [],
};

/** `NodeRecovery` writes the phases, and the strategy reads them through `RedisStore`. */
export class NodePhases {
  /** Has no entry for a node that is serving, so a healthy Redis costs a request no lookup. */
  readonly #phases = new Map<string, Phase>();
  readonly #repairListeners: (() => void)[] = [];

  /** Calls `listener` after each phase in which the instances repair the counters of a node. */
  onRepair(listener: () => void): void {
    this.#repairListeners.push(listener);
  }

  get areAllServing(): boolean {
    return this.#phases.size === 0;
  }

  of(node: string): Phase {
    return this.#phases.get(node) ?? 'serving';
  }

  /** @throws AssertionError if the model has no such change */
  enter(node: string, next: Phase): void {
    const current = this.of(node);
    const isAllowed = INTERRUPTIONS.includes(next) || NEXT_PHASES[current].includes(next);
    assert(isAllowed, `a node cannot go from ${current} to ${next}`);

    if (next === 'serving') this.#phases.delete(node);
    else this.#phases.set(node, next);

    if (current !== 'restoring' && current !== 'charging') return;
    for (const listener of this.#repairListeners) listener();
  }

  /** Forgets a node that serves no slot anymore. */
  remove(node: string): void {
    this.#phases.delete(node);
  }
}
