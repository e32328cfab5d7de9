/**
 * Checks `match` and `except` of limits: finds conditions that never hold, and those by which a
 * client can leave a limit. Messages do not contain patterns, which may be credentials.
 */

import { globCovers } from '../../base/text/patterns.ts';
import { FILE_ENTRY_HINT, isFileEntry, looksLikeFile } from '../addresses/file-entries.ts';
import type { KeySource } from '../config.ts';
import { formatPart, KEY_SOURCES, mayBeMissing } from '../keys/key-sources.ts';
import type { ConditionEntry, ConditionMap } from '../limits/conditions.ts';
import { conditionMapsOf } from '../limits/conditions.ts';
import { effectiveRoutes } from '../routes/alternative-routes.ts';
import type { LimitShape, RouteShape } from '../schema/shapes.ts';
import { isSecretSource } from './check-key-settings.ts';
import { patternMismatchOf } from './check-override-keys.ts';
import { checkPresence } from './check-tls.ts';
import { hasExactPaths, hasTrailingSlash, warnOfTrailingSlash } from './check-trailing-slash.ts';
import { mismatchInForm, mismatchInOperators, mismatchInText } from './pattern-forms.ts';
import { placedEntriesOf } from './source-uses.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter, warner } from './validation-context.ts';

/** Checks the conditions of all limits, and whether they leave a route without a limit. */
export function checkConditions(context: ValidationContext): void {
  for (const limit of context.file.limits.values()) {
    checkEntries(limit, 'match', context);
    checkEntries(limit, 'except', context);
    checkExcept(limit, context);
    checkTrailingSlashes(limit, context);
  }

  // An `otherwise` that answers by itself needs no limit.
  const { file } = context;
  const forwarding = effectiveRoutes(file).filter(({ upstream }) => upstream !== undefined);
  const routes = [...file.routes, ...forwarding];
  // A limit on several routes gets one warning.
  const evadable = new Set(routes.flatMap((route) => evadableLimitOf(route, context) ?? []));
  for (const limit of evadable) {
    const setting = hasCondition(limit.match) ? 'match' : 'except';
    const message =
      'a client can change its request so that neither this limit nor any other limit of the ' +
      'route applies';
    const hint = 'add a limit with key: ip and without conditions to the same route';
    warner(context, 'evadable-route').atKey(`limits/${limit.name}/${setting}`, message, hint);
  }
}

/** Whether `match` or `except` has an entry. */
export function hasCondition(setting: LimitShape['match']): boolean {
  return conditionMapsOf(setting).length > 0;
}

function checkEntries(
  limit: LimitShape,
  setting: 'match' | 'except',
  context: ValidationContext,
): void {
  const { places } = context;
  for (const { path: entryPath, part, values } of placedEntriesOf(limit, setting, places)) {
    checkPresence(part, entryPath, context);

    for (const [i, pattern] of values.entries()) {
      if (isFileEntry(pattern)) continue;

      const mismatch =
        patternMismatchOf(pattern, part) ??
        mismatchInForm(pattern, part, setting) ??
        mismatchInText(pattern, part) ??
        mismatchInOperators(pattern, part);
      if (mismatch === undefined) continue;

      const path = places.ofEntry(entryPath, i);
      const message = `no request matches this pattern: ${mismatch.reason}`;
      const meansFile = formatPart(part) === 'ip' && looksLikeFile(pattern);
      const hint = meansFile ? FILE_ENTRY_HINT : mismatch.hint;
      reporter(context, 'idle-condition').atValue(path, message, hint);
    }
  }
}

/** Checks only `match`, because `except` compares the path as it was sent, with its slash. */
function checkTrailingSlashes(limit: LimitShape, context: ValidationContext): void {
  const { file, places, routeIndex } = context;
  if (routeIndex.applying(limit.name).every((route) => hasExactPaths(route, file))) return;

  for (const { path, part, values } of placedEntriesOf(limit, 'match', places)) {
    if (formatPart(part) !== 'path') continue;

    for (const [i, pattern] of values.entries()) {
      if (isFileEntry(pattern) || !hasTrailingSlash(pattern)) continue;
      // The values of a condition may be secret, so the hint does not quote the pattern.
      warnOfTrailingSlash('/example/', places.ofEntry(path, i), context);
    }
  }
}

function checkExcept(limit: LimitShape, context: ValidationContext): void {
  const maps = conditionMapsOf(limit.except);
  const path = `limits/${limit.name}/except`;
  const match = conditionMapsOf(limit.match);
  // Without `match`, nothing is known about a request.
  const matched = match.length === 0 ? [[]] : match;
  if (matched.every((given) => implies(given, maps))) {
    const message =
      'this limit has no effect: its "except" condition excludes every request that the limit ' +
      'would apply to';
    reporter(context, 'never-denies').atKey(
      path,
      message,
      'narrow or remove the "except" condition',
    );
    return;
  }

  for (const except of openExceptionsOf(limit, context)) {
    const sources = except.map(({ written }) => written).join(' and ');
    const message = `any client can bypass this limit, because the client controls ${sources}`;
    const hint = except.some(({ part }) => part.some(({ kind }) => kind === 'path'))
      ? 'for example, *.css also exempts /login.css; to exempt a path prefix, give it its own ' +
        'route'
      : 'add ip, a JWT claim or a complete API key to the "except" condition';
    warner(context, 'open-except').atKey(path, message, hint);
  }
}

/** Whether a map of `except` is the exception for all browsers, which send `Sec-Fetch-Site`. */
export function sparesBrowsers(map: ConditionMap): boolean {
  return map.every(
    ({ part, patterns }) => formatPart(part) === 'header:sec-fetch-site' && patterns.includes('*'),
  );
}

/**
 * Returns the maps of `except` that any client can fit. A limit with `ban` may spare browsers,
 * because a web page could otherwise get its readers banned.
 */
function openExceptionsOf(limit: LimitShape, context: ValidationContext): readonly ConditionMap[] {
  return conditionMapsOf(limit.except)
    .filter((entries) => limit.ban === undefined || !sparesBrowsers(entries))
    .filter((entries) => isOpenToAll(entries, context));
}

/** Whether every request that fits `given` also fits one of `maps`. */
function implies(given: ConditionMap, maps: readonly ConditionMap[]): boolean {
  const follows = (entry: ConditionEntry): boolean =>
    holdsAlways(entry) || given.some((each) => covers(entry, each));
  return maps.some((entries) => entries.every(follows));
}

function holdsAlways({ part, patterns }: ConditionEntry): boolean {
  return !mayBeMissing(part) && patterns.includes('*');
}

function covers(outer: ConditionEntry, inner: ConditionEntry): boolean {
  if (formatPart(outer.part) !== formatPart(inner.part)) return false;
  if (!inner.files.every((file) => outer.files.includes(file))) return false;
  return inner.patterns.every((text) => outer.patterns.some((each) => globCovers(each, text)));
}

/** Whether a client decides the value by what it sends, without proving anything. */
function isChosenByClient({ kind }: KeySource): boolean {
  return KEY_SOURCES[kind].choice !== 'none';
}

/** Whether a client can make all entries hold without knowing a secret. */
function isOpenToAll(entries: readonly ConditionEntry[], context: ValidationContext): boolean {
  return entries.every(({ part, patterns }) => {
    // An invented credential matches a pattern such as `sk-partner-*`.
    const hasWildcard = patterns.some((pattern) => pattern.includes('*'));
    return part.some(
      (source) => isChosenByClient(source) && (hasWildcard || !isSecretSource(source, context)),
    );
  });
}

/** Returns a limit of the route that a client can leave, unless another one then applies. */
function evadableLimitOf(route: RouteShape, context: ValidationContext): LimitShape | undefined {
  const enforced = route.limits
    .flatMap(({ name }) => context.file.limits.get(name) ?? [])
    .filter(({ mode, deny }) => mode === 'enforce' && !deny);
  const canOmit = (part: readonly KeySource[]): boolean =>
    !route.requireCustomer && mayBeMissing(part);

  const canLeaveMatch = ({ match }: LimitShape): boolean =>
    conditionMapsOf(match)
      .flat()
      .some(({ part }) => canOmit(part) || part.some(isChosenByClient));
  // Two limits can divide the requests: one matches what the other one excepts.
  const isTakenOver = (except: ConditionMap): boolean =>
    enforced.some(
      (other) => !hasCondition(other.except) && implies(except, conditionMapsOf(other.match)),
    );
  const canEnterExcept = (limit: LimitShape): boolean =>
    !openExceptionsOf(limit, context).every(isTakenOver);
  const staysForAll = (limit: LimitShape): boolean => {
    const canOmitKey = limit.whenMissing === 'skip' && limit.key.some(canOmit);
    return !hasCondition(limit.match) && !canEnterExcept(limit) && !canOmitKey;
  };

  if (enforced.some(staysForAll)) return undefined;
  return enforced.find((limit) => canLeaveMatch(limit) || canEnterExcept(limit));
}
