import assert from 'node:assert/strict';
import { letTimePass } from './let-time-pass.ts';

const MAX_STEPS = 1_600;
/** Lets sockets and timers react to a step. */
const PAUSE_MS = 3;

/**
 * Repeats `step`, such as advancing a clock or sending a byte, until `isDone` returns true.
 *
 * Unlike `eventually`, it fails after a number of steps and not at a deadline. A clock therefore
 * advances equally far on every machine, and never reaches a much longer timeout by accident.
 */
export async function repeatUntil(
  condition: string,
  isDone: () => boolean,
  step: () => void | Promise<void>,
): Promise<void> {
  for (let steps = 0; steps < MAX_STEPS; steps++) {
    await step();
    if (isDone()) return;
    await letTimePass(PAUSE_MS);
  }
  assert.fail(`not within ${MAX_STEPS} steps: ${condition}`);
}
