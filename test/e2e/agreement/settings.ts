/** The drawn part of a configuration, and the whole configuration that is made of it. */
import assert from 'node:assert/strict';
import type { Config } from '../../../src/config/config.ts';
import { validateConfig } from '../../../src/config/load-config.ts';
import type { WrittenLimit } from './drawn-limits.ts';
import { TRUSTED_PROXY } from './drawn-requests.ts';

/** A limit on the route. */
export interface LimitUse {
  readonly limit: string;
  readonly otherwise?: {
    readonly respond: { readonly status: number };
    readonly limits?: readonly string[];
  };
}

/** The settings that differ between scenarios. */
export interface Settings {
  readonly limits: Readonly<Record<string, WrittenLimit>>;
  /** The `limits` of the only route that has any. */
  readonly uses: readonly LimitUse[];
  readonly exempt?: readonly string[];
  readonly block?: readonly string[];
}

export const ROUTE = 'site';
export const USAGE_PATH = '/usage';
/** The status of every alternative route. Requests that pass get a 200. */
export const REROUTED = 418;

/** The upstream of an entry point that forwards nothing. */
const UNUSED_ORIGIN = 'http://127.0.0.1:9';

/** Whether the charge of a limit depends on the response of an upstream. */
export function needsResponse(limit: WrittenLimit): boolean {
  return 'charge' in limit || limit.cost?.response !== undefined;
}

/**
 * Returns the content of the configuration file. The route forwards to `origin` if a limit needs
 * the response. Otherwise, it responds itself, which is faster.
 */
export function fileOf({ limits, uses, ...lists }: Settings, origin = UNUSED_ORIGIN): object {
  const forwards = Object.values(limits).some(needsResponse);
  const target = forwards ? { upstream: 'app' } : { respond: { status: 200 } };
  const names = uses.map(({ limit }) => limit);
  const usesRedis = Object.values(limits).some(({ sharing }) => sharing === 'redis');
  const hasPlans = Object.values(limits).some(({ plans }) => plans !== undefined);
  const withSharing = Object.entries(limits).map(([name, limit]) => [
    name,
    usesRedis ? { sharing: 'local', ...limit } : limit,
  ]);
  const usageRoutes = names.length > 0 ? [{ match: { path: USAGE_PATH }, usage: names }] : [];
  return {
    listen: '127.0.0.1:0',
    // One connection carries all requests of a scenario.
    server: { keepAliveTimeout: '1h', maxConnectionAge: 0 },
    trustedProxies: [TRUSTED_PROXY],
    ...(usesRedis && { redis: { url: 'redis://127.0.0.1:1' } }),
    ...(forwards && { upstreams: { app: { servers: [origin] } } }),
    ...(hasPlans && { customers: 'header:x-api-key' }),
    ...lists,
    limits: Object.fromEntries(withSharing),
    routes: [...usageRoutes, { name: ROUTE, ...target, limits: uses }],
  };
}

/** Returns the configuration of valid settings. */
export function configOfSettings(settings: Settings, origin?: string): Config {
  const result = validateConfig(fileOf(settings, origin), 'scenario');
  assert.ok('config' in result, JSON.stringify(result));
  return result.config;
}

/** Returns the limits that are not in shadow mode. */
export function enforcedLimitsOf({ limits }: Settings): WrittenLimit[] {
  return Object.values(limits).filter(({ mode }) => mode !== 'shadow');
}

/** Whether an enforced limit lets requests wait. */
export function hasWait(settings: Settings): boolean {
  return enforcedLimitsOf(settings).some(({ wait }) => wait !== undefined);
}

/** Whether an enforced limit responds with 400 to a cost above its rate. */
export function reservesMaximum(settings: Settings): boolean {
  return enforcedLimitsOf(settings).some(({ reserve }) => reserve === 'max');
}

/** Whether some enforced limits count in memory, and others in Redis. */
export function hasTwoStores(settings: Settings): boolean {
  return new Set(enforcedLimitsOf(settings).map(({ sharing }) => sharing)).size > 1;
}

/** Returns the settings with only the limits that `keeps` accepts and that the route reaches. */
export function withOnly(settings: Settings, keeps: (name: string) => boolean): Settings {
  const uses = settings.uses
    .filter(({ limit }) => keeps(limit))
    .map(({ limit, otherwise }): LimitUse => {
      if (otherwise === undefined) return { limit };
      return { limit, otherwise: { ...otherwise, limits: otherwise.limits?.filter(keeps) ?? [] } };
    });
  const used = uses.flatMap(({ limit, otherwise }) => [limit, ...(otherwise?.limits ?? [])]);
  const limits = Object.entries(settings.limits).filter(([name]) => used.includes(name));
  return { ...settings, uses, limits: Object.fromEntries(limits) };
}
