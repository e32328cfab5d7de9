/**
 * A short hash of the limits and routes, which shows whether two instances run the same ones.
 *
 * The order of the keys in the file does not matter, but the order of the routes does. Values that
 * may be secrets, or may differ between instances, are left out: even a short hash would let its
 * reader test guesses, and would change whenever a secret is rotated.
 */
import { hash } from 'node:crypto';
import { basename } from 'node:path';
import type { Clock } from '../../../base/clock.ts';
import { mapInSteps } from '../../../base/clock.ts';
import { pagesOf } from '../../../base/pages.ts';
import type { Config, KeySource, LimitConfig, RouteConfig } from '../../../config/config.ts';
import type { ConditionMap } from '../../../config/limits/conditions.ts';

/** The fingerprint is also the value of a gauge, which is exact for at most 13 digits. */
const FINGERPRINT_DIGITS = 8;
/** Hashing this number of limits or routes takes a few milliseconds. */
const ENTRIES_PER_STEP = 200;
/** The sources in which clients send credentials. */
const SECRET_SOURCES: readonly KeySource['kind'][] = ['header', 'cookie', 'query', 'body', 'param'];

/**
 * Returns the fingerprint in one step, for an instance that does not serve requests yet.
 *
 * @param otherLimits the limits that an extension has loaded, as plain data without secrets
 */
export function fingerprintOf(config: Config, otherLimits: Iterable<unknown> = []): string {
  return shortHash(Array.from(stepsOf(config, otherLimits), hashOf));
}

/** Like {@link fingerprintOf}, but lets the instance serve requests in between. */
export async function fingerprintInSteps(
  clock: Clock,
  config: Config,
  otherLimits: Iterable<unknown> = [],
): Promise<string> {
  return shortHash(await mapInSteps(clock, stepsOf(config, otherLimits), hashOf));
}

function stepsOf(config: Config, otherLimits: Iterable<unknown>): Iterable<unknown> {
  return pagesOf(entriesOf(config, otherLimits), ENTRIES_PER_STEP);
}

function* entriesOf({ limits, routes }: Config, otherLimits: Iterable<unknown>) {
  for (const [, limit] of [...limits].sort(byKey)) yield comparableLimit(limit);
  for (const route of routes) yield comparableRoute(route);
  yield* otherLimits;
}

function comparableLimit(limit: LimitConfig): object {
  const { key, match, except, overrides, response } = limit;
  const hasSecretKey = key.flat().some(mayBeSecret);
  return {
    ...limit,
    match: match.map(comparableCondition),
    except: except.map(comparableCondition),
    overrides: hasSecretKey ? overrides.map((each) => ({ ...each, key: undefined })) : overrides,
    response: response && {
      ...response,
      body: undefined,
      headers: Object.keys(response.headers).sort(),
    },
  };
}

function comparableCondition(entries: ConditionMap): object {
  return new Map(
    entries.map(({ written, part, patterns, files }) => [
      written,
      {
        patterns: part.some(mayBeSecret) ? patterns.length : patterns,
        // The paths are absolute, so they depend on where the configuration file is.
        files: files.map((path) => basename(path)),
      },
    ]),
  );
}

function comparableRoute(route: RouteConfig): object {
  const { requestHeaders, responseHeaders, respond, limits } = route;
  return {
    ...route,
    requestHeaders: requestHeaders?.names.toSorted(),
    responseHeaders: responseHeaders?.names.toSorted(),
    respond: respond && { ...respond, body: undefined },
    limits: limits.map((each) => ({
      ...each,
      otherwise: each.otherwise && comparableRoute(each.otherwise),
    })),
  };
}

function mayBeSecret(source: KeySource): boolean {
  const isUserAgent = source.kind === 'header' && source.name === 'user-agent';
  return SECRET_SOURCES.includes(source.kind) && !isUserAgent;
}

function shortHash(hashes: readonly string[]): string {
  return hashOf(hashes).slice(0, FINGERPRINT_DIGITS);
}

function hashOf(value: unknown): string {
  return hash('sha256', JSON.stringify(value, withSortedKeys));
}

/** Turns objects and maps into lists of sorted entries, for `JSON.stringify`. */
function withSortedKeys(_key: string, value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;

  const entries: [string, unknown][] = value instanceof Map ? [...value] : Object.entries(value);
  return entries.filter(([, field]) => field !== undefined).sort(byKey);
}

/** Compares code units, because the order must not depend on the locale of an instance. */
function byKey([a]: readonly [string, unknown], [b]: readonly [string, unknown]): number {
  return a < b ? -1 : Number(a > b);
}
