/** The steps of one counter’s history, and their results in TypeScript. */
import type { WindowedPolicy, WindowedState } from '../../../src/algorithms/policy.ts';
import { algorithmOf } from '../../../src/algorithms/registry.ts';
import type { SlidingWindowState } from '../../../src/algorithms/sliding-window.ts';

/** All policies in a history have the same algorithm and window. */
export type Step =
  | {
      readonly op: 'check';
      readonly policy: WindowedPolicy;
      readonly now: number;
      readonly cost: number;
    }
  | {
      readonly op: 'force' | 'refund';
      readonly policy: WindowedPolicy;
      readonly now: number;
      readonly cost: number;
      readonly chargedAt: number;
    }
  /** Replaces the state, like another policy, clock or program might. */
  | {
      readonly op: 'set';
      readonly policy: WindowedPolicy;
      readonly now: number;
      readonly text: string;
    };

/** The decision (`-`: none) and the resulting state of each step. */
export function replay(steps: readonly Step[]): string[] {
  let state: WindowedState | undefined;
  return steps.map((step) => {
    const { policy, now } = step;
    const algorithm = algorithmOf(policy);
    let result = '-';
    if (step.op === 'set') {
      state = stateOf(policy, step.text);
    } else if (step.op === 'refund') {
      if (state !== undefined) state = algorithm.refund(policy, state, step.cost, step.chargedAt);
    } else {
      const decision = algorithm.decide(
        policy,
        state,
        step.cost,
        now,
        step.op === 'force' ? step.chargedAt : undefined,
      );
      const { allowed, remaining, retryAfterMs, resetMs, next } = decision;
      result = `${allowed ? 'yes' : 'no'} ${remaining} ${retryAfterMs} ${resetMs}`;
      if (allowed) state = next;
    }
    return `${result} ${state === undefined ? '-' : textOfState(policy, state)}`;
  });
}

/**
 * A state in the text format of Redis. Sliding windows are binary there; here they are `s:` and
 * each entry as time=units, from the oldest to the newest.
 */
export function textOfState(policy: WindowedPolicy, state: WindowedState): string {
  if (!('entries' in state))
    return [algorithmOf(policy).luaArguments(policy)[0], ...Object.values(state)].join(':');
  const log = [...state.entries.slice(state.first, state.end), state.last, state.current];
  const parts = log.map((number, i) => (i % 2 === 0 ? number : `=${number},`));
  return `s:${parts.join('').replace(/,$/, '')}`;
}

export function stateOf(policy: WindowedPolicy, text: string): WindowedState {
  if (policy.algorithm === 'sliding-window') return slidingStateOf(text);
  const numbers = text.split(':').slice(1).map(Number);
  const names = Object.keys(algorithmOf(policy).decide(policy, undefined, 0, 0).next);
  return Object.freeze(
    Object.fromEntries(names.map((name, i) => [name, numbers[i]])),
  ) as unknown as WindowedState;
}

export function slidingStateOf(text: string): SlidingWindowState {
  const numbers = text.slice(2).split(/[=,]/).map(Number);
  const [last = 0, current = 0] = numbers.splice(-2);
  const older = numbers.reduce((sum, number, i) => (i % 2 === 0 ? sum : sum + number), 0);
  return Object.freeze({ last, current, older, entries: numbers, first: 0, end: numbers.length });
}
