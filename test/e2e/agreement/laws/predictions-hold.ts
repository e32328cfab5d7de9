/** `explain` and the `usage` route predict the next answer. */
import { isPreflight } from '../drawn-requests.ts';
import type { Observation } from '../history.ts';
import { hasWait, REROUTED, reservesMaximum } from '../settings.ts';
import type { Law } from './law.ts';
import { assertOf, explainedLimitsOf } from './law.ts';

/** Whether `explain` has said that the request is refused, whatever the counters are. */
function predictsRefusal(observation: Observation): boolean {
  const isRefusal = ({ reason = '' }) => /denied|403|rejected/.test(reason);
  const isBlocked = observation.explanation?.response?.startsWith('403');
  return isBlocked || explainedLimitsOf(observation).some(isRefusal);
}

/** Whether `explain` has said that a `deny` refuses the request, or sends it to its `otherwise`. */
function predictsDeny(observation: Observation): boolean {
  return explainedLimitsOf(observation).some(({ policies }) => policies.includes('deny: 403'));
}

/** Exceptions: `explain` rejects a malformed request, and neither prediction knows of outages. */
function isPredictable({ explanation, request }: Observation): boolean {
  return explanation !== undefined && !request.isRedisDown;
}

/** `explain` reads no counters. It predicts refusals, and which limits count a request. */
export const explainPredicts: Law = ({ settings, observations }) => {
  // Exception: `explain` does not follow `otherwise` to limits that may refuse the request.
  const hasLaterLimits = settings.uses.some(({ otherwise }) => otherwise?.limits?.length);
  // Exception: it does not compare the reservation of `reserve: max` with the rate.
  const mayRefuseLater = hasLaterLimits || reservesMaximum(settings);

  const checked = observations.filter(isPredictable);
  for (const observation of checked) {
    const { status, rateLimit = '' } = observation.answer;
    if (predictsDeny(observation)) {
      assertOf(observation, status !== 200, 'a predicted deny happens');
    } else if (predictsRefusal(observation)) {
      assertOf(observation, status !== 200 && status !== REROUTED, 'a predicted refusal happens');
    } else if (!mayRefuseLater) {
      assertOf(observation, status !== 400 && status !== 403, 'a refusal is predicted');
    }

    // Exception: the response to a preflight reports no limits.
    if (status !== 200 || isPreflight(observation.request)) continue;
    const reported = new Set(Array.from(rateLimit.matchAll(/"(\w+)/g), ([, name]) => name));
    const applying = explainedLimitsOf(observation).filter(({ applies }) => applies);
    const areSame = [...reported].join() === applying.map(({ limit }) => limit).join();
    assertOf(observation, areSame, 'the response reports the limits that explain has named');
  }
  return checked.length;
};

/** A request passes exactly if `usage` has shown no ban, and enough quota in each of its limits. */
export const usagePredicts: Law = ({ settings, observations }) => {
  // Exception: a request that waits gets quota that returns later.
  if (hasWait(settings)) return 0;

  let checked = 0;
  for (const observation of observations.filter(isPredictable)) {
    const { request, quotas = [], answer } = observation;
    // Exceptions: preflights have their own counters, and a refusal does not depend on quota.
    if (isPreflight(request) || predictsRefusal(observation) || predictsDeny(observation)) continue;
    // Exception: `usage` lists rates, and none of a limit applies outside its `match`.
    const mayBeBanned = explainedLimitsOf(observation).some(({ applies, ban }) => ban && !applies);
    if (mayBeBanned && answer.status === 429) continue;

    const limits = explainedLimitsOf(observation).filter(({ applies }) => applies);
    // Exception: the request to the `usage` route has another path, and so another key.
    if (limits.some(({ limit }) => settings.limits[limit]?.key.includes('path'))) continue;
    // Exception: the reservation for a cost that depends on the response is an estimate.
    if (limits.some(({ cost }) => cost === undefined)) continue;

    const fits = limits.every(({ limit, cost = 0 }) => {
      const rates = quotas.filter((quota) => quota.limit === limit);
      assertOf(observation, rates.length > 0, `usage shows the limit ${limit}`);
      return rates.every(({ remaining, bannedUntil }) => remaining >= cost && !bannedUntil);
    });
    assertOf(observation, fits === (answer.status === 200), 'usage predicts the answer');
    checked += 1;
  }
  return checked;
};
