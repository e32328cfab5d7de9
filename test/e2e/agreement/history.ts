/** Plays a scenario through the proxy. The laws check this history, and compare others with it. */
import type { Explanation } from '../../../src/limiter/deciding/request-decision.ts';
import type { TimedRequest } from './drawn-requests.ts';
import { MALFORMED_PATH } from './drawn-requests.ts';
import type { Answer } from './entry-points/entry-point.ts';
import type { Quota, TimedProxy } from './entry-points/proxy.ts';
import { withProxy } from './entry-points/proxy.ts';
import type { AgreementScenario } from './scenarios.ts';
import type { Settings } from './settings.ts';

/** A request, what `explain` and `usage` have said just before it, and its answer. */
export interface Observation {
  readonly request: TimedRequest;
  /** Whether the request repeats the previous one, after its `Retry-After`. */
  readonly isRetry: boolean;
  /** It is undefined for a malformed request, which `explain` rejects. */
  readonly explanation: Explanation | undefined;
  readonly quotas: readonly Quota[] | undefined;
  readonly answer: Answer;
}

export interface AgreementHistory {
  readonly settings: Settings;
  readonly observations: readonly Observation[];
}

/** No client retries after a longer time, because the timers of a whole day take too long. */
const MAX_RETRY_MS = 300_000;

/** Plays the steps of a scenario, and the retries that they ask for. */
export function historyOf({ settings, steps }: AgreementScenario): Promise<AgreementHistory> {
  return withProxy(settings, async (proxy) => {
    const observations: Observation[] = [];
    for (const { afterMs, retries, isRedisDown = false, ...sent } of steps) {
      const request = { ...sent, isRedisDown, atMs: proxy.elapsedMs() + afterMs };
      const first = await observe(proxy, request, false);
      observations.push(first);

      const retryMs = Number(first.answer.retryAfter) * 1_000;
      if (retries && first.answer.status === 429 && retryMs <= MAX_RETRY_MS) {
        const retry = { ...request, atMs: proxy.elapsedMs() + retryMs };
        observations.push(await observe(proxy, retry, true));
      }
    }
    return { settings, observations };
  });
}

async function observe(
  proxy: TimedProxy,
  request: TimedRequest,
  isRetry: boolean,
): Promise<Observation> {
  const explanation = request.path === MALFORMED_PATH ? undefined : proxy.explain(request);
  const quotas = await proxy.usage(request);
  return { request, isRetry, explanation, quotas, answer: await proxy.send(request) };
}
