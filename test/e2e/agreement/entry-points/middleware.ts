/**
 * The middleware of the library, without the adapter of a framework. `KeyLimiter` always uses the
 * system clock, so the limits of a test instance take its place.
 */
import { setImmediate as nextIteration } from 'node:timers/promises';
import { silentLogger } from '../../../../src/base/logger.ts';
import { GeoIp } from '../../../../src/base/network/geoip.ts';
import { AbandonedRequests } from '../../../../src/library/abandoned-requests.ts';
import type { KeyLimiter } from '../../../../src/library/engine.ts';
import { RequestLimiter } from '../../../../src/library/request-limiter.ts';
import { UntrustedProxies } from '../../../../src/request/untrusted-proxies.ts';
import { errorLogOf } from '../../../support/stand-ins/error-log.ts';
import { configOfSettings } from '../settings.ts';
import type { Answer, Play } from './entry-point.ts';
import { answerOf, described } from './entry-point.ts';
import type { TestInstance } from './test-instance.ts';
import { withInstance } from './test-instance.ts';

function checkOf({ plane, clock }: TestInstance, names: readonly string[]): RequestLimiter<object> {
  const { config, limiter, gateway } = plane;
  const limits = limiter.limits.set(names.map((name) => ({ name, cost: undefined })));
  const decide: KeyLimiter['decide'] = async (request, _names, given) => {
    const caller = await limits.identify(request);
    return { decision: await limits.decide(request, { ...given, caller, waiting: {} }), caller };
  };

  return new RequestLimiter({
    limiter: { decide } as KeyLimiter,
    settings: {
      config,
      names,
      shared: undefined,
      abandonTimeoutMs: 0,
      logger: silentLogger,
      errors: errorLogOf(silentLogger),
    },
    geoIp: GeoIp.read(config.geoip),
    addressFiles: gateway.router.addressFiles,
    trustedProxies: gateway.router.trustedProxies,
    untrustedProxies: new UntrustedProxies(clock, silentLogger),
    checked: new WeakMap(),
    customers: new WeakMap(),
    abandoned: new AbandonedRequests(errorLogOf(silentLogger)),
  });
}

/** Plays an application whose handler responds with 200. Without limits, it has no middleware. */
export const playMiddleware: Play = async (settings, requests) => {
  const names = settings.uses.map(({ limit }) => limit);
  if (names.length === 0) return requests.map(() => answerOf(200, []));

  return withInstance(configOfSettings(settings), async (instance) => {
    const check = checkOf(instance, names);
    const answers: Answer[] = [];
    for (const request of requests) {
      instance.moveTo(request);
      const fields: string[] = [];
      const ended = Promise.withResolvers<number>();
      const checked = check.run(
        {},
        {
          ...described(request),
          ended: ended.promise,
          departure: () => new AbortController().signal,
          setHeader: (name, value) => void fields.push(name, value),
        },
      );
      const status = (await instance.finish(checked))?.status ?? 200;
      answers.push(answerOf(status, fields));

      // The middleware settles the charges after the end of the response.
      ended.resolve(status);
      await nextIteration();
    }
    return answers;
  });
};
