/** Limiters whose decisions a test controls. */
import { ANONYMOUS } from '../../../src/customers/callers.ts';
import { LimitComposition } from '../../../src/limiter/compiling/limit-composition.ts';
import type { RequestDecision, Stopped } from '../../../src/limiter/deciding/request-decision.ts';
import { UNLIMITED } from '../../../src/limiter/deciding/request-decision.ts';
import type { LimitSet } from '../../../src/limiter/limit-set.ts';
import type { LimitedRequest } from '../../../src/request/limited-request.ts';

/** A limiter that returns the decisions of `decide`. */
export function limitSet(
  decide: (facts: LimitedRequest) => RequestDecision | Promise<RequestDecision>,
): LimitSet {
  return {
    names: ['test'],
    credentials: undefined,
    mayWait: false,
    decide,
    bodyOf() {
      return this.body;
    },
    composition: new LimitComposition([]),
    recompose() {
      return this;
    },
    explain: () => [],
    identify: () => ANONYMOUS,
    deniesWithoutBody: async () => undefined,
    chargeAddress: async (refused) => refused,
    quota: async () => ({ status: 200, detail: '', body: '' }),
  };
}

export const noLimits = limitSet(() => UNLIMITED);

export const DENIED: Stopped = {
  kind: 'stop',
  response: { status: 429, detail: 'Over the limit.', body: '{"title":"over the limit"}' },
  headers: ['RateLimit', '"test";a=0;w=60', 'Retry-After', '60'],
  denied: ['test'],
  shadowDenied: [],
};
