/**
 * The entry of the package for applications. `src/library/types/index.d.ts` documents it.
 *
 * The package is built as one CommonJS file, which `import` loads, too. Two builds in one process
 * would count apart, and Jest cannot require ES modules.
 */

import { systemClock } from '../base/clock.ts';
import { AddressFiles } from '../base/network/address-files.ts';
import { GeoIp } from '../base/network/geoip.ts';
import { TrustedProxies } from '../request/trusted-proxies.ts';
import { UntrustedProxies } from '../request/untrusted-proxies.ts';
import { AbandonedRequests } from './abandoned-requests.ts';
import { expressAdapter } from './adapters/express.ts';
import { fastifyAdapter } from './adapters/fastify.ts';
import { fetchAdapter } from './adapters/fetch.ts';
import { honoAdapter } from './adapters/hono.ts';
import { KeyLimiter } from './engine.ts';
import { readOptions } from './options.ts';
import type { AdapterContext } from './request-limiter.ts';
import type { Limiter, LimiterOptions } from './types/index.d.ts';

/**
 * Creates a limiter from options, or from the path of a configuration file. Its methods work
 * without `this`, so applications can destructure it.
 *
 * @throws TypeError with all errors in the options, one per line
 */
export function createLimiter(options: LimiterOptions | string): Limiter {
  const settings = readOptions(options, process.env);
  const { config, logger, errors } = settings;
  const geoIp = GeoIp.read(config.geoip);
  const addressFiles = AddressFiles.read(config);
  const limiter = new KeyLimiter(settings);
  geoIp.watch(systemClock, logger, errors);
  addressFiles.watch(systemClock, logger, errors);
  const context: AdapterContext = {
    limiter,
    settings,
    geoIp,
    addressFiles,
    trustedProxies: new TrustedProxies(addressFiles.proxies, config.clientIpHeader),
    untrustedProxies: new UntrustedProxies(systemClock, logger),
    checked: new WeakMap(),
    customers: new WeakMap(),
    abandoned: new AbandonedRequests(errors),
  };

  return {
    take: limiter.take,
    reserve: limiter.reserve,
    pause: limiter.pause,
    reset: limiter.reset,
    async close() {
      context.abandoned.close();
      await Promise.all([limiter.close(), geoIp.close(), addressFiles.close()]);
    },
    express: expressAdapter(context),
    fastify: fastifyAdapter(context),
    hono: honoAdapter(context),
    fetch: fetchAdapter(context),
    customerOf: (request) => context.customers.get(request),
  };
}
