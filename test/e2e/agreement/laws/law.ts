/** What a law is, and what laws share. */
import assert from 'node:assert/strict';
import type { LimitExplanation } from '../../../../src/limiter/deciding/request-decision.ts';
import type { TimedRequest } from '../drawn-requests.ts';
import type { AgreementHistory, Observation } from '../history.ts';

/**
 * Throws if a history breaks the law. Returns the number of requests that it has checked, so that a
 * law whose exceptions cover everything is noticed.
 */
export type Law = (history: AgreementHistory) => number | Promise<number>;

/** Asserts that two plays of the same requests have the same answers, and returns their number. */
export function assertSameAnswers<A>(
  requests: readonly TimedRequest[],
  actual: readonly A[],
  expected: readonly A[],
): number {
  for (const [index, request] of requests.entries()) {
    const answers = `${JSON.stringify(actual[index])} instead of ${JSON.stringify(expected[index])}`;
    assert.deepEqual(actual[index], expected[index], `${JSON.stringify(request)} got ${answers}`);
  }
  return requests.length;
}

/** Asserts a condition about one request, and prints all that is known about it otherwise. */
export function assertOf(observation: Observation, holds: boolean, expected: string): void {
  if (!holds) assert.fail(`${expected}: ${JSON.stringify(observation)}`);
}

/** Returns what `explain` has said about the limits that are not in shadow mode. */
export function explainedLimitsOf({ explanation }: Observation): LimitExplanation[] {
  return explanation?.limits.filter(({ mode }) => mode === 'enforce') ?? [];
}
