/** Reads the decisions of a limiter. */
import assert from 'node:assert/strict';
import type { RequestDecision } from '../../src/limiter/deciding/request-decision.ts';

export function sync(outcome: RequestDecision | Promise<RequestDecision>): RequestDecision {
  assert.ok(!(outcome instanceof Promise), 'decided synchronously');
  return outcome;
}

export function problemOf(outcome: RequestDecision): Record<string, unknown> {
  return JSON.parse(outcome.response?.body ?? 'null');
}
