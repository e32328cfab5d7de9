/** A request that is repeated after its `Retry-After`, with no other request between, passes. */
import { hasTwoStores, REROUTED, reservesMaximum } from '../settings.ts';
import type { Law } from './law.ts';
import { assertOf, explainedLimitsOf } from './law.ts';

export const retryPasses: Law = ({ settings, observations }) => {
  // Exception: after a denial in memory, Redis is not asked, although its limit may deny longer.
  if (hasTwoStores(settings)) return 0;
  // Exception: a cost above the rate gets a 429 for its address, and then its 400.
  if (reservesMaximum(settings)) return 0;

  const retries = observations
    // Exception: during an outage, `onFailure` decides.
    .filter(({ isRetry, request }) => isRetry && !request.isRedisDown)
    // Exception: a request with an invalid cost gets a 429 for its address, and then its 400.
    .filter(
      (retry) => !explainedLimitsOf(retry).some(({ reason }) => reason?.endsWith('rejected')),
    );
  for (const retry of retries) {
    const { status } = retry.answer;
    assertOf(retry, status === 200 || status === REROUTED, 'the retry passes');
  }
  return retries.length;
};
