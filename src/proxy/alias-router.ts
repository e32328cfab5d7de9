/**
 * Adds the rules of a request's aliases to its route. An alias is the request with a method, host
 * or path that one of its headers names; see `request/named-targets.ts`.
 *
 * The request keeps its own route and its headers. It must also pass the limits of each alias whose
 * route leads to the same servers.
 *
 * An alias without a route may be hidden on purpose, or be a public name that an honest proxy
 * reports. A method override then gets the 404 of its method, because the request would mean
 * something else without it. A path is not passed on, and a host adds nothing.
 *
 * A path is not passed on either if charging it would be a guess. If an alias remains that the
 * limits would charge too little, the request is refused.
 */

import { FIRST_CLIENT_ERROR, NOT_FOUND } from '../base/network/statuses.ts';
import { isReadAs, targetFieldOf } from '../http/http-syntax.ts';
import { HTTP_ERRORS } from '../http/problems/http-errors.ts';
import type { Limit } from '../limiter/compiling/limit.ts';
import type { LimitComposition } from '../limiter/compiling/limit-composition.ts';
import { usesTokens } from '../limiter/costs/llm/llm-request.ts';
import type { AlternativeRoute } from '../limiter/limit-set.ts';
import type { NamedTarget, Rewriting, TargetParts } from '../request/named-targets.ts';
import { mayNameTargets, namedTargetsOf } from '../request/named-targets.ts';
import type { NormalizedRequest } from '../request/normalized-request.ts';
import { bodySizeOfReadings } from './body-size-of-readings.ts';

/** The `Route` of router.ts. That file imports this one, so the type is repeated here. */
type Route = AlternativeRoute & { readonly bodySizeOfReadings?: number | undefined };

/** Finds the route of a request without its aliases. If there is none, it sets `request.error`. */
type RouteFinder = (request: NormalizedRequest) => Route | undefined;

/** Who sends an allowed request to the application. Another proxy sends it unchanged. */
export type Forwarder = 'gateway' | 'other-proxy';

/** An alias together with a route whose rules apply to the request. */
interface RoutedAlias {
  readonly alias: NormalizedRequest;
  readonly route: Route;
  readonly routedBy: NamedTarget['routedBy'];
}

/** Finds the aliases of requests for the routes of one configuration. */
export class AliasRouter {
  readonly #find: RouteFinder;
  /** The parts of a target that any route or limit depends on. */
  readonly #parts: TargetParts;
  /** The same parts, without those that only limits in shadow mode read. */
  readonly #enforcedParts: TargetParts;
  /** The applications that more than one route leads to. */
  readonly #withSeveralRoutes = new Set<string | undefined>();

  constructor(routes: readonly Route[], find: RouteFinder) {
    this.#find = find;
    this.#parts = partsOf(routes, () => true);
    this.#enforcedParts = partsOf(routes, ({ shadow }) => !shadow);

    const applications = new Set<string | undefined>();
    for (const application of routes.map(applicationOf)) {
      if (applications.has(application)) this.#withSeveralRoutes.add(application);
      applications.add(application);
    }
  }

  /**
   * Returns the route of a request with the rules of its aliases, and sets `request.aliases`. If
   * the aliases cannot be checked, it sets `request.error` and returns undefined.
   *
   * @param own the route that the request itself matches
   */
  extend(request: NormalizedRequest, own: Route | undefined, by: Forwarder): Route | undefined {
    if (!mayNameTargets(request, this.#parts)) return own;

    // The other proxy forwards even a request that has no route, or whose route has no upstream.
    const isValid = own !== undefined || request.error === HTTP_ERRORS.noRoute;
    const reachesApplication = by === 'gateway' ? own?.upstream !== undefined : isValid;
    if (!reachesApplication) return own;

    const aliases = this.#chargeableAliases(request, own, by);
    if (aliases === undefined || aliases === 'no-route') {
      request.error = aliases === undefined ? HTTP_ERRORS.ambiguousTarget : HTTP_ERRORS.noRoute;
      return undefined;
    }

    const combined = combine(request, own, aliases);
    const refusing = by === 'gateway' ? aliases.find(({ route }) => refuses(route)) : undefined;
    return refusing && combined ? { ...refusing.route, limits: combined.limits } : combined;
  }

  /** Like `#routeAliases`, but hides the paths, or refuses the aliases, that have no sure price. */
  #chargeableAliases(
    request: NormalizedRequest,
    own: Route | undefined,
    by: Forwarder,
  ): RoutedAlias[] | 'no-route' | undefined {
    // A limit in shadow mode changes no response, so what only it reads need not be valid.
    const find = (): RoutedAlias[] | 'no-route' | undefined =>
      this.#routeAliases(request, own, by, this.#parts) ??
      this.#routeAliases(request, own, by, this.#enforcedParts);

    let aliases = find();
    if (typeof aliases !== 'object') return aliases;

    if (by === 'gateway' && own !== undefined && hasUnsurePath(request, own, aliases)) {
      request.hidesNamedPaths = true;
      aliases = find();
      if (typeof aliases !== 'object') return aliases;
    }
    return isUndercharged(request, own, aliases) ? undefined : aliases;
  }

  /**
   * Returns the aliases that add rules, `no-route` if the request overrides its method with one
   * that has no route, or undefined if an alias cannot be checked.
   */
  #routeAliases(
    request: NormalizedRequest,
    own: Route | undefined,
    by: Forwarder,
    parts: TargetParts,
  ): RoutedAlias[] | 'no-route' | undefined {
    const rewriting = own && by === 'gateway' ? rewritingOf(own, request) : undefined;
    const targets = namedTargetsOf(request, parts, rewriting);
    if (targets === undefined) return undefined;

    const routed: RoutedAlias[] = [];
    for (const target of targets) {
      const alias = request.aliasFor(target);
      const route = this.#find(alias);
      if (alias.error === HTTP_ERRORS.ambiguousPath) return undefined;

      const found = route && { alias, route, routedBy: target.routedBy };
      if (found !== undefined && addsRules(found, request, own, by)) {
        routed.push(found);
      } else if (by === 'gateway' && (route === undefined || refuses(route))) {
        if (target.routedBy === 'override') return 'no-route';
        if (target.routedBy === 'url') request.hidesNamedPaths ||= this.#hidesPath(own, route);
      }
    }
    return routed;
  }

  /**
   * Whether a path with this final route, or without a route, is a hidden part of the application.
   * An application with one route may be an authentication service, which is asked about any path.
   */
  #hidesPath(own: Route | undefined, final: Route | undefined): boolean {
    return final !== undefined || this.#withSeveralRoutes.has(own && applicationOf(own));
  }
}

/** Whether the rules of an alias's route apply to the request. */
function addsRules(
  { alias, route }: RoutedAlias,
  request: NormalizedRequest,
  own: Route | undefined,
  by: Forwarder,
): boolean {
  // The route for all other paths says nothing about a prefix.
  if (alias.isPrefixed && !namesPath(route) && route.name !== own?.name) return false;
  if (refuses(route) && by === 'gateway') return refusesOnPurpose(route, alias, request);
  return mayShareApplication(route, own, by);
}

/**
 * Whether the application must not get the path that a header names, because the request would pay
 * too little if the application serves that path, or too much if a proxy only reports it.
 */
function hasUnsurePath(
  request: NormalizedRequest,
  own: Route,
  aliases: readonly RoutedAlias[],
): boolean {
  // Sluice prices, edits and meters an LLM call for one endpoint, whichever route the other has.
  if (request.head.hasTargetFields && countsTokens(own)) return true;

  const byPath = aliases.filter(({ routedBy, route }) => routedBy === 'url' && !refuses(route));
  if (byPath.length === 0) return false;
  if (dropsCost([own, ...byPath.map(({ route }) => route)])) return true;

  const { composition } = own.limits;
  return byPath.some(({ route }) => {
    const combined = composition.andAlias(route.limits.composition);
    // The route for all other paths also matches each public path that a rewriting proxy reports.
    if (combined !== composition && !namesPath(route)) return true;

    const added = combined.limits.filter((limit) => !composition.limits.includes(limit));
    return countsTokens(route) || added.some(isEnforcedAndBilled);
  });
}

function isEnforcedAndBilled({ shadow, plans }: Limit): boolean {
  return !shadow && plans.own().total !== undefined;
}

/** Whether the application could serve an alias that costs more than the limits would charge. */
function isUndercharged(
  request: NormalizedRequest,
  own: Route | undefined,
  aliases: readonly RoutedAlias[],
): boolean {
  const routes = aliases.map(({ route }) => route);
  if (dropsCost(own === undefined ? routes : [own, ...routes])) return true;

  // The meter follows the request as it was sent.
  const hasLlmCall = aliases.some(({ alias, route }) => countsTokens(route) && usesTokens(alias));
  return hasLlmCall && !usesTokens(request);
}

/** Whether combining the limits of these routes, in this order, loses a cost that may be higher. */
function dropsCost(routes: readonly Route[]): boolean {
  let combined: LimitComposition | undefined;
  for (const { limits } of routes) {
    if (combined?.dropsCostOf(limits.composition)) return true;
    combined = combined?.andAlias(limits.composition) ?? limits.composition;
  }
  return false;
}

/** Whether an enforced limit of a route or of its alternatives counts the tokens of LLM calls. */
export function countsTokens(route: Route): boolean {
  return limitsOf(route).some(({ shadow, cost }) => !shadow && cost.llmTokens !== undefined);
}

/** Returns the limits of a route and of its alternatives. */
export function limitsOf({ limits: { composition } }: Route): Limit[] {
  const alternatives = [...composition.otherwise.values()];
  return [...composition.limits, ...alternatives.flatMap(({ limits }) => limits)];
}

/** Names the servers of a route. Upstreams that differ only in their settings share the name. */
function applicationOf({ upstream, sameServersAs }: Route): string | undefined {
  return sameServersAs ?? upstream;
}

/** Returns the parts of a target that select a route, or that one of these limits reads. */
function partsOf(routes: readonly Route[], counts: (limit: Limit) => boolean): TargetParts {
  const read = routes
    .flatMap(limitsOf)
    .filter(counts)
    .map(({ targetParts }) => targetParts);
  // The method and the path determine whether a request is an LLM call.
  if (routes.some(countsTokens)) read.push({ method: true, host: false, path: true });
  // If there is only one route, another host or path can find no other.
  const choices = routes.some(({ name }) => name !== routes[0]?.name) ? routes : [];
  return {
    method: read.some(({ method }) => method) || routes.some(({ match }) => match.methods),
    host: read.some(({ host }) => host) || choices.some(({ match }) => match.host),
    path: read.some(({ path }) => path) || choices.some(namesPath),
  };
}

/** Describes what a route changes before the upstream gets a request. */
function rewritingOf(route: Route, request: NormalizedRequest): Rewriting {
  const { hidesNamedPaths } = request;
  const forwarding = [route, ...(route.limits.alternatives?.values() ?? [])].filter(
    ({ upstream }) => upstream !== undefined,
  );
  return {
    dropsHeader: (name) =>
      (hidesNamedPaths && targetFieldOf(name) === 'url') ||
      forwarding.every(({ requestHeaders }) =>
        requestHeaders?.names.some((changed) => isReadAs(name, changed)),
      ),
    publicPathOf: (path) => beforeReplacePrefix(path, route, request),
  };
}

/**
 * Undoes `replacePrefix`. If `/wiki/*` is replaced by `/`, the application serves `/admin` for a
 * header that names `/admin`, whereas the rules for that page name `/wiki/admin`.
 */
function beforeReplacePrefix(
  path: string,
  { match, replacePrefix }: Route,
  { spellings }: NormalizedRequest,
): string | undefined {
  const replacement = replacePrefix?.replace(/\/$/, '').toLowerCase();
  if (replacement === undefined) return undefined;
  if (!`${path}/`.toLowerCase().startsWith(`${replacement}/`)) return undefined;

  const segments = (match.path ?? '/*').replace(/\/\*?$/, '').split('/').length;
  const matched = match.pathMode === 'loose' ? (spellings.loose ?? spellings) : spellings;
  return matched.match.split('/', segments).join('/') + path.slice(replacement.length) || '/';
}

/** Whether the application that gets the request may be the one that `route` protects. */
function mayShareApplication(route: Route, own: Route | undefined, by: Forwarder): boolean {
  if (applicationOf(route) === (own && applicationOf(own))) return true;
  return by === 'other-proxy' && (route.upstream === undefined || own?.upstream === undefined);
}

function refuses({ respond }: Route): boolean {
  return respond !== undefined && respond.status >= FIRST_CLIENT_ERROR;
}

/**
 * Whether a route that responds with an error is a rule against an alias. A route for all other
 * requests is not a rule if it responds with 404, as Sluice does without a route. Neither is it a
 * rule against a host, because load balancers report a public name that routes need not list.
 */
function refusesOnPurpose(
  route: Route,
  alias: NormalizedRequest,
  request: NormalizedRequest,
): boolean {
  if (namesMethodOrHost({ alias, route }, request)) return true;
  if (alias.spellings !== request.spellings && namesPath(route)) return true;
  return alias.host === request.host && route.respond?.status !== NOT_FOUND;
}

/** Whether the route of an alias names a method or a host in which the alias differs. */
function namesMethodOrHost(
  { alias, route }: Pick<RoutedAlias, 'alias' | 'route'>,
  request: NormalizedRequest,
): boolean {
  return (
    (alias.method !== request.method && route.match.methods !== undefined) ||
    (alias.host !== request.host && route.match.host !== undefined)
  );
}

function namesPath({ match }: Route): boolean {
  return match.path !== undefined && match.path !== '/*';
}

/** Returns the route with the limits of all aliases, and records which limits each one skips. */
function combine(
  request: NormalizedRequest,
  own: Route | undefined,
  aliases: readonly RoutedAlias[],
): Route | undefined {
  const base = own ?? aliases[0]?.route;
  if (base === undefined || aliases.length === 0) return base;

  let { composition } = base.limits;
  for (const { route } of aliases) {
    composition = composition.andAlias(route.limits.composition);
  }
  const isUnchanged = composition === base.limits.composition;
  const limits = isUnchanged ? base.limits : base.limits.recompose(composition);

  const missingOn = (route: Route | undefined): string[] =>
    limits.names.filter((name) => !route?.limits.names.includes(name));
  for (const { alias, route } of aliases) alias.skippedLimits = missingOn(route);
  request.skippedLimits = missingOn(own);
  request.aliases = aliases.map(({ alias }) => alias);
  return { ...base, limits, bodySizeOfReadings: smallestBodySize(request, base, aliases) };
}

/** Returns the smallest `maxBodyBytes` that the readings and aliases of a request add, if any. */
function smallestBodySize(
  request: NormalizedRequest,
  own: Route,
  aliases: readonly RoutedAlias[],
): number | undefined {
  const routes = aliases.map(({ route }) => route);
  // `bodySizeOfReadings` compares only paths, so it would skip a route for one method or host.
  const specific = aliases.filter((each) => namesMethodOrHost(each, request));
  const sizes = [
    bodySizeOfReadings(own, routes),
    ...specific.map(({ route }) => route.maxBodyBytes),
    ...[own, ...routes].map((route) => route.bodySizeOfReadings),
  ].filter((size) => size !== undefined);
  return sizes.length === 0 ? undefined : Math.min(...sizes);
}
