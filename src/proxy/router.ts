/**
 * Selects the route of a request by its host, method and path.
 *
 * Routes match the path that is forwarded, not the one received, so that route, limit and upstream
 * cannot read it differently. Paths are compared loosely by default, because Express, ASP.NET Core
 * and servlet containers ignore case, trailing slashes or `;parameters`. A limit on `/login` that
 * `/Login/` bypasses is worse than one that also counts a 404. Each upstream sets the mode of
 * comparison, loose or exact, because the right mode depends on its framework. A redirect to
 * another spelling of its own path is always exact.
 *
 * Each host pattern has a radix tree of paths, because thousands of routes often share a prefix.
 */

import { isDeepStrictEqual } from 'node:util';
import type { AddressFiles } from '../base/network/address-files.ts';
import type { GeoIp } from '../base/network/geoip.ts';
import { CidrSet } from '../base/network/ip-address.ts';
import type { Ordered } from '../base/text/pattern-index.ts';
import { earlier, FirstByMethod, PatternIndex } from '../base/text/pattern-index.ts';
import { ANY_SEGMENT, loosePattern, splitPattern } from '../base/text/patterns.ts';
import type { RouteCopy } from '../config/config.ts';
import { isExactRedirect } from '../config/routes/route-copies.ts';
import { HTTP_ERRORS } from '../http/problems/http-errors.ts';
import type { LimitSet } from '../limiter/limit-set.ts';
import type { DotReadings, NormalPath } from '../request/normalize-path.ts';
import {
  hasSlashInParameters,
  normalizePath,
  normalizeReading,
  normalizeStartOfReading,
} from '../request/normalize-path.ts';
import type { NormalizedRequest } from '../request/normalized-request.ts';
import {
  addShorterReadings,
  firstReadingsOf,
  hasPlainSegments,
  loadsAsset,
  loadsPlainAsset,
  mayHideDotSegment,
  withNamelessSegments,
} from '../request/path-readings.ts';
import { TrustedProxies } from '../request/trusted-proxies.ts';
import type { Forwarder } from './alias-router.ts';
import { AliasRouter, countsTokens, limitsOf } from './alias-router.ts';
import { bodySizeOfReadings } from './body-size-of-readings.ts';

/**
 * Matches a `..` segment that escapes or `;` hide. After `replacePrefix`, an upstream that resolves
 * the segment could serve a path outside the new prefix.
 */
const HIDDEN_PARENT = /(?:\/|%2F|%5C)\.\.(?:$|;|\/|%2F|%5C)/;

/** No pattern matches this path, so a lookup with it finds no route in exact mode. */
const NO_SPELLING = '';

/** A route with its limits. A route with lists has one of these for each host and path. */
export type Route = Omit<RouteCopy, 'limits'> & {
  readonly limits: LimitSet;
  /** The smallest `maxBodyBytes` of the other routes as which an upstream could read a request. */
  readonly bodySizeOfReadings?: number | undefined;
};

/**
 * Finds the route of a request: the first in the configuration that matches. The upstream
 * determines whether paths are compared in loose or exact mode. If patterns differ only in
 * spelling, an exact match takes precedence. Lookup time does not depend on the number of routes.
 */
export class Router {
  readonly #loose = new PatternIndex(() => new LoosePattern());
  readonly #exact = new PatternIndex(() => new ExactPattern());
  /** Whether any route compares paths in loose mode. */
  #needsLoose = false;
  /** Whether any route depends on the spelling of paths. */
  #needsExact = false;
  /** Whether any route has another path pattern than `/*`. */
  #hasPaths = false;
  /** The most segments that a path pattern has. */
  #maxSegments = 0;
  /** Each lookup writes its matches into these arrays, so that it allocates nothing. */
  readonly #foundLoose: LoosePattern[] = [];
  readonly #foundExact: ExactPattern[] = [];

  /** Routing does not use the trusted proxies. Callers need them to normalize a request. */
  readonly trustedProxies: TrustedProxies;
  readonly addressFiles: AddressFiles | undefined;
  readonly #geoIp: GeoIp | undefined;
  readonly #aliasRouter: AliasRouter;

  /**
   * `find` attaches `geoIp` and `addressFiles` to each request, so that its address can be looked
   * up. Without `addressFiles`, no proxy is trusted.
   */
  constructor(
    routes: readonly Route[],
    clientIpHeader = 'x-forwarded-for',
    geoIp?: GeoIp,
    addressFiles?: AddressFiles,
  ) {
    this.#geoIp = geoIp;
    this.addressFiles = addressFiles;
    const proxies = addressFiles?.proxies ?? new CidrSet([]);
    this.trustedProxies = new TrustedProxies(proxies, clientIpHeader);
    for (const [order, route] of routes.entries()) this.#add(route, order);
    this.#aliasRouter = new AliasRouter(routes, (alias) => this.#findOwn(alias, true));
  }

  /**
   * Finds the route, and sets it on the request. If there is none, it sets `request.error` and
   * returns undefined. The route includes the rules for the methods, hosts and paths that headers
   * of the request name.
   *
   * @param by who forwards the request, which determines the headers that the application gets
   */
  find(request: NormalizedRequest, by: Forwarder = 'gateway'): Route | undefined {
    if (request.error !== undefined) return undefined;
    // After a reload, the request is routed again.
    request.aliases = undefined;
    return this.#aliasRouter.extend(request, this.#findOwn(request), by);
  }

  /** Finds the route of a request or of an alias, without regard to its headers. */
  #findOwn(request: NormalizedRequest, isAlias = false): Route | undefined {
    // These are set even if no route matches, because forward auth applies `block` then, too.
    request.addressFiles = this.addressFiles;
    request.geoIp = this.#geoIp;
    const { method, host, spellings } = request;
    let route = isAlias
      ? this.#routeOfReading(method, host, spellings)
      : this.match(method, host, spellings);
    if (typeof route === 'object') {
      request.routeTo(route.name, route.match.pathMode, route.match.path);
      const mayHaveOtherReadings = route.match.pathMode === 'loose' && route.upstream !== undefined;
      // Frameworks ignore parts such as `.json` or `/index.php`. All of these contain a dot, so a
      // path without a dot has no shorter reading.
      const hasReadings = mayHaveOtherReadings && request.spellings.match.includes('.');
      if (hasReadings && this.#readingsMatter(request.spellings))
        route = this.#withLimitsOfReadings(route, request);
    }
    if (typeof route === 'object') return route;
    request.error = route === 'ambiguous' ? HTTP_ERRORS.ambiguousPath : HTTP_ERRORS.noRoute;
    return undefined;
  }

  /** Whether a shorter reading of a path can have another route, or make the path ambiguous. */
  #readingsMatter(path: NormalPath): boolean {
    return this.#hasPaths || !hasPlainSegments(path) || mayHideDotSegment(path.match);
  }

  /**
   * Returns the first route that matches, or `ambiguous` if the upstream could interpret the path
   * as one that has another route. If {@link canCombine} allows it, it returns the first route
   * with the limits of both.
   */
  match(method: string, host: string, path: NormalPath): Route | undefined | 'ambiguous' {
    const { match, decoded, loose, dots } = path;
    if (loose === undefined) return this.#first(method, host, match, match);
    const route = this.#first(method, host, match, loose.match);

    // Servlet containers drop the segment `;a`. Others let it fill the `{id}` of another route.
    // This runs for each reading, and the search for `/;` alone is slow among many slashes.
    if (match.includes(';') && match.includes('/;')) {
      const other = this.#first(method, host, match, withNamelessSegments(match));
      if (other !== route && other?.match.path?.includes('{')) return 'ambiguous';
    }

    // Every path with a hidden `..` has `dots`, so other paths need no search.
    const hasHiddenParent = dots !== undefined && HIDDEN_PARENT.test(match);
    if (route !== undefined && hasHiddenParent && mayReplacePrefix(route)) return 'ambiguous';

    // Frameworks disagree about backslashes, control characters, and some `;parameters`.
    if (loose.ambiguous && route?.match.pathMode !== 'exact') return 'ambiguous';

    // An upstream that reads `%2F` or `%5C` as a slash would serve the path of another route.
    const second = decoded === match ? route : this.#first(method, host, decoded, loose.decoded);

    // An upstream that treats `.` and `..` segments differently than `decoded` does could also
    // serve the path of another route.
    const others = dots && this.#routesOfDots(method, host, dots);
    if (others?.some((other) => other !== route && other !== second)) return 'ambiguous';

    return decoded === match ? route : routeOfBothReadings(route, second, path);
  }

  #routesOfDots(method: string, host: string, dots: DotReadings): (Route | undefined)[] {
    const { unresolved, resolved } = dots;
    const readings = unresolved === undefined ? resolved : [unresolved, ...resolved];
    return readings.map(({ exact, loose }) => this.#first(method, host, exact, loose));
  }

  /**
   * Returns the route with the limits of all readings of the path. A reading is the path without
   * some ignored parts: the upstream may serve `/login.json` as `/login`, so the route of
   * `/login` covers the request too, if it has the same upstream. A path that its route names
   * explicitly ({@link isNamed}) is not shortened further.
   */
  #withLimitsOfReadings(route: Route, request: NormalizedRequest): Route | 'ambiguous' {
    const { method, host, spellings } = request;
    const readings = firstReadingsOf(spellings);
    const mayHaveDots = mayHideDotSegment(spellings.match);
    const covering = [route];
    for (const path of readings) {
      // One additional segment shows that a path is longer than a pattern.
      const normal = mayHaveDots
        ? normalizeReading(path)
        : normalizeStartOfReading(path, this.#maxSegments + 1);
      const found =
        path === readings[0] ? route : normal && this.#routeOfReading(method, host, normal);
      if (normal === undefined || found === 'ambiguous') return 'ambiguous';
      if (found !== undefined && found.upstream === route.upstream && !covering.includes(found)) {
        covering.push(found);
        // The shorter path becomes the key only if it leads to another route. Otherwise,
        // `/hosts/10.0.0.1` and `/hosts/10.0.0.2` would be shortened to the same key.
        request.countAs(found.name, path);
      }
      request.addReading(found?.match.path, normal);
      // The loop also visits the readings that are added here.
      if (found === undefined || !isNamed(path, found)) addShorterReadings(readings, path);
    }

    return covering.length === 1 ? route : withLimitsOfCovering(route, covering, request);
  }

  /**
   * Returns the route of a reading. `/index.php/login/` is shortened to `/login`, without the
   * slash. If `/login` only redirects to `/login/`, the request needs the limits of `/login/`, so
   * the search is repeated among the routes in loose mode.
   */
  #routeOfReading(
    method: string,
    host: string,
    reading: NormalPath,
  ): Route | undefined | 'ambiguous' {
    const route = this.match(method, host, reading);
    if (typeof route !== 'object' || !isExactRedirect(route, route.match)) return route;

    const loosePath = reading.loose?.match ?? reading.match;
    return this.#first(method, host, NO_SPELLING, loosePath);
  }

  #add(route: Route, order: number): void {
    const { host, path, methods, pathMode } = route.match;
    // Applications handle HEAD like GET, so a route for GET also matches HEAD (RFC 9110, 9.3.2).
    const accepted = methods?.includes('GET') ? [...methods, 'HEAD'] : methods;
    const spelling = normalizePattern(path ?? '/*');
    if (spelling !== '/*') this.#hasPaths = true;
    this.#maxSegments = Math.max(this.#maxSegments, spelling.split('/').length - 1);
    const loose = this.#loose.at(host, loosePattern(spelling));
    const exact = this.#exact.at(host, spelling);
    loose.spelling ??= spelling;
    if (loose.spelling !== spelling) loose.hasSpellings = true;
    if (pathMode === 'loose') this.#needsLoose = true;
    if (loose.hasSpellings || pathMode === 'exact') this.#needsExact = true;
    const entry = { route, order, loose };
    exact.all.add(entry, accepted);
    (pathMode === 'exact' ? exact : loose).routes.add(entry, accepted);
  }

  /** Returns the earliest route that matches the path in the mode of its upstream. */
  #first(method: string, host: string, exactPath: string, loosePath: string): Route | undefined {
    let first: IndexedRoute | undefined;
    if (this.#needsLoose) {
      const loose = this.#foundLoose;
      const count = this.#loose.match(host, loosePath, loose);
      for (let i = 0; i < count; i++) first = earlier(first, loose[i]?.routes.get(method));
    }
    if (!this.#needsExact) return first?.route;

    const exact = this.#foundExact;
    const count = this.#exact.match(host, exactPath, exact);
    for (let i = 0; i < count; i++) first = earlier(first, exact[i]?.routes.get(method));
    if (!first?.loose.hasSpellings) return first?.route;

    // Of patterns that differ only in spelling, the one that is spelled like the path wins.
    let same: IndexedRoute | undefined;
    for (let i = 0; i < count; i++) {
      const entry = exact[i]?.all.get(method);
      if (entry?.loose === first.loose) same = earlier(same, entry);
    }
    return (same ?? first).route;
  }
}

/** A route with its position in the configuration, and its pattern in loose mode. */
interface IndexedRoute extends Ordered {
  readonly route: Route;
  readonly loose: LoosePattern;
}

/** Routes whose patterns are equal in loose mode. */
class LoosePattern {
  /** The routes that compare paths in loose mode. */
  readonly routes = new FirstByMethod<IndexedRoute>();
  /** The spelling of the first route. */
  spelling: string | undefined;
  /** Whether routes spell this pattern in several ways, such as `/login` and `/Login`. */
  hasSpellings = false;
}

/** Routes whose patterns are equal in exact mode. */
class ExactPattern {
  /** The routes that compare paths in exact mode. */
  readonly routes = new FirstByMethod<IndexedRoute>();
  /** The routes with this spelling, in either mode. */
  readonly all = new FirstByMethod<IndexedRoute>();
}

/** Whether the route or one of its alternatives has `replacePrefix`. */
function mayReplacePrefix(route: Route): boolean {
  const alternatives = route.limits.alternatives?.values() ?? [];
  return [route, ...alternatives].some(({ replacePrefix }) => replacePrefix !== undefined);
}

/**
 * Adds the limits of the routes of shorter readings to the route of a request.
 *
 * @param covering the route of the request, followed by the routes of its readings
 */
function withLimitsOfCovering(
  route: Route,
  covering: readonly Route[],
  { method, spellings }: NormalizedRequest,
): Route | 'ambiguous' {
  if (hasSlashInParameters(spellings)) {
    return covering.every((other) => hasSameRules(route, other)) ? route : 'ambiguous';
  }

  // A browser loads scripts and images without headers such as an API key. For these assets, the
  // added limits therefore skip a request that lacks its key.
  const isAsset = loadsAsset(method, spellings);
  const isPlainAsset = loadsPlainAsset(method, spellings);
  let { composition } = route.limits;
  for (const other of covering.slice(1)) {
    // A `deny` on `/vendor/*` closes a directory, and `/vendor.js` is not in it.
    const isOutside = isPlainAsset && isDirectoryAtEnd(spellings, other);
    const added = other.limits.composition;
    composition = composition.and(isOutside ? added.withoutDeny() : added, isAsset);
  }
  const limits = route.limits.recompose(composition);
  return { ...route, limits, bodySizeOfReadings: bodySizeOfReadings(route, covering) };
}

/**
 * Returns the route of a path that has an escaped slash.
 *
 * @param second the route of the path if an upstream decodes that slash
 */
function routeOfBothReadings(
  route: Route | undefined,
  second: Route | undefined,
  path: NormalPath,
): Route | undefined | 'ambiguous' {
  if (route?.match.pathMode === 'loose' && path.match.includes(';')) {
    return fitsBothReadings(route, second, path) ? route : 'ambiguous';
  }

  if (second === route) return route;
  if (!route || !second || !canCombine(route, second)) return 'ambiguous';
  const both = route.limits.composition.and(second.limits.composition, false);
  return { ...route, limits: route.limits.recompose(both) };
}

/**
 * Whether a path with `;parameters` and an escaped slash has the same rules in both of its
 * readings. Conditions need no check, because `match` covers all readings, and `except` none.
 *
 * @param route the route in loose mode if the parameters are removed first
 * @param second the route if the path is decoded first
 */
function fitsBothReadings(route: Route, second: Route | undefined, path: NormalPath): boolean {
  // The price of an LLM call depends on its endpoint.
  if (second === undefined || !hasSameRules(route, second) || countsTokens(route)) return false;
  if (!hasSlashInParameters(path)) return true;

  // If the prefix is removed with its parameters, those of another segment give a third reading.
  if (mayReplacePrefix(route)) {
    const segments = path.match.split('/').filter((segment) => /%2F|%5C/.test(segment));
    if (segments.length > 1) return false;
  }

  // Otherwise, `/login;a=%2F1` and `/login;a=%2F2` would each get a counter of their own.
  const hasOneKey = path.loose?.match === path.loose?.decoded;
  return hasOneKey || !limitsOf(route).some(({ countsByPath, shadow }) => countsByPath && !shadow);
}

/** Whether it makes no difference which of two routes a request takes. */
function hasSameRules(route: Route, other: Route): boolean {
  if (route === other) return true;
  if (route.match.pathMode !== other.match.pathMode) return false;

  const hasSameLimits = isDeepStrictEqual(route.limits.names, other.limits.names);
  return hasSameLimits && differOnlyInLimits(route, other);
}

/** Whether two routes have `paths: exact`, and differ only in which limits they list. */
function canCombine(route: Route, other: Route): boolean {
  return route.match.pathMode === 'exact' && differOnlyInLimits(route, other);
}

function differOnlyInLimits(route: Route, other: Route): boolean {
  // The effect of `replacePrefix` depends on the pattern.
  if (route.replacePrefix !== undefined) return false;

  const { name, match, limits } = route;
  const hasSameSettings = isDeepStrictEqual(route, { ...other, name, match, limits });
  return hasSameSettings && limits.composition.combinesWith(other.limits.composition);
}

/** Whether the pattern of the route is `path`, `path*` or `path/*`, without `{id}`. */
function isNamed(path: string, { match }: Route): boolean {
  const pattern = match.path ?? '/*';
  if (pattern.includes('{')) return false;
  const [text, end] = splitPattern(loosePattern(pattern));
  return end === '' || text === path.toLowerCase();
}

/** Whether the pattern of the route is a directory at the depth of the last segment of the path. */
function isDirectoryAtEnd({ match, loose }: NormalPath, route: Route): boolean {
  const [directory, end] = splitPattern(route.match.path ?? '/*');
  return end === '/*' && directory.split('/').length === (loose?.match ?? match).split('/').length;
}

/** Normalizes a pattern in the same way as the paths that it is compared with. */
function normalizePattern(pattern: string): string {
  const [text, end] = splitPattern(pattern);
  const parts = text.split(ANY_SEGMENT);
  return parts.map((part) => normalizePath(part)?.match ?? part).join('{}') + end;
}
