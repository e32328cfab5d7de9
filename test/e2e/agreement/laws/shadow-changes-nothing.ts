/** A limit in shadow mode changes no response. */
import { playMiddleware } from '../entry-points/middleware.ts';
import { playProxy } from '../entry-points/proxy.ts';
import type { Settings } from '../settings.ts';
import { enforcedLimitsOf, withOnly } from '../settings.ts';
import type { Law } from './law.ts';
import { assertOf, assertSameAnswers } from './law.ts';

function isShadow({ limits }: Settings, name: string): boolean {
  return limits[name]?.mode === 'shadow';
}

/** Returns the settings without their shadow limits, or undefined if the law does not apply. */
function withoutShadows(settings: Settings): Settings | undefined {
  const shadows = Object.values(settings.limits).filter(({ mode }) => mode === 'shadow');
  if (shadows.length === 0) return undefined;

  // Exception: a limit without `plan` takes that setting from other limits, even from shadows.
  const inheritsPlan = enforcedLimitsOf(settings).some((limit) => limit.plans && !limit.plan);
  if (inheritsPlan && shadows.some(({ plan }) => plan !== undefined)) return undefined;

  return withOnly(settings, (name) => !isShadow(settings, name));
}

export const shadowChangesNoProxyResponse: Law = async ({ settings, observations }) => {
  const plain = withoutShadows(settings);
  if (plain === undefined) return 0;

  const requests = observations.map(({ request }) => request);
  const answers = observations.map(({ answer }) => answer);
  return assertSameAnswers(requests, answers, await playProxy(plain, requests));
};

export const shadowChangesNoMiddlewareResponse: Law = async ({ settings, observations }) => {
  const plain = withoutShadows(settings);
  if (plain === undefined) return 0;
  // Exception: an application without limits has no middleware, so nothing applies `block`.
  if (plain.uses.length === 0 && plain.block !== undefined) return 0;

  const requests = observations.map(({ request }) => request);
  const answers = await playMiddleware(settings, requests);
  return assertSameAnswers(requests, answers, await playMiddleware(plain, requests));
};

export const usageHidesShadows: Law = ({ settings, observations }) => {
  if (!Object.keys(settings.limits).some((name) => isShadow(settings, name))) return 0;

  for (const observation of observations) {
    const isShown = observation.quotas?.some(({ limit }) => isShadow(settings, limit));
    assertOf(observation, !isShown, 'usage shows no shadow limit');
  }
  return observations.length;
};
