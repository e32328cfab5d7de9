/**
 * Part of the validation of a configuration: reports the settings for queues where they have no
 * effect. With `wait`, a request over its limit waits in a queue instead of being denied. `fair`
 * identifies the clients between which that queue alternates, and `priority` says which of them go
 * first. With `follow`, a 429 from the upstream pauses the key.
 */

import { fairKeyOf } from '../config.ts';
import { formatPart } from '../keys/key-sources.ts';
import { alternativesOf, effectiveRoutes } from '../routes/alternative-routes.ts';
import type { FileShape, LimitShape, RouteShape } from '../schema/shapes.ts';
import { checkPresence } from './check-tls.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter, warner } from './validation-context.ts';

/** Checks all limits, plans and routes. */
export function checkWaiting(context: ValidationContext): void {
  const { routes, limits } = context.file;
  const forwarded = limitNamesOf(routes.filter(({ upstream }) => upstream !== undefined));

  for (const limit of limits.values()) {
    checkFair(limit, context);
    if (waits(limit)) warnIfUnfair(limit, context);
    if (limit.waitMs) warnWhereNobodyWaits(limit, context);
    if (limit.follow) warnIfOnePausesAll(limit, context);
    if (limit.follow) warnWhereNobodyFollows(limit, forwarded.has(limit.name), context);
  }

  checkRoutePriorities(context);
  checkPlanPriorities(context);
}

/** Whether a limit can delay requests. */
export function waits({ waitMs = 0, mode }: Pick<LimitShape, 'waitMs' | 'mode'>): boolean {
  return waitMs > 0 && mode === 'enforce';
}

function limitNamesOf(routes: readonly RouteShape[]): ReadonlySet<string> {
  return new Set(routes.flatMap(({ limits }) => limits.map(({ name }) => name)));
}

function checkFair(limit: LimitShape, context: ValidationContext): void {
  if (limit.fair === undefined) return;

  const path = `limits/${limit.name}/fair`;
  if (!limit.waitMs) {
    const hint = '"fair" only sets the order of waiting requests; add wait: 10s, or remove fair';
    reporter(context, 'fair-without-wait').atValue(path, 'fair requires wait', hint);
  }

  const fair = fairKeyOf(limit);
  if (fair === undefined) return;

  checkPresence(fair.flat(), path, context);
  const partsOfKey = new Set(['global', ...limit.key.map(formatPart)]);
  if (fair.some((part) => part.length === 0)) {
    const message = '"none" cannot be combined with other key parts';
    reporter(context, 'none-joined').atValue(path, message, 'remove none, or the other parts');
  } else if (fair.every((part) => partsOfKey.has(formatPart(part)))) {
    const message =
      '"fair" cannot tell clients apart: its value is the same for all requests that share a key';
    const hint = 'use a value that differs between those clients, or remove "fair"';
    warner(context, 'idle-fair').atValue(path, message, hint);
  }
}

/** In order of arrival, the requests of one heavy client fill the queue that all clients share. */
function warnIfUnfair(
  { name, key, algorithm, fair }: LimitShape,
  context: ValidationContext,
): void {
  const isGlobal = key.flat().every(({ kind }) => kind === 'global');
  if (!isGlobal || algorithm !== 'concurrency' || fair !== undefined) return;

  const message =
    'without the "fair" setting, one heavy client can fill this queue and delay all others';
  const hint =
    'set what identifies a client, such as fair: ip, or write fair: none if this is intended';
  warner(context, 'unfair-queue').atValue(`limits/${name}/wait`, message, hint);
}

/** `fair` says that the clients of a key compete, but `follow` pauses the key as a whole. */
function warnIfOnePausesAll(limit: LimitShape, context: ValidationContext): void {
  if (!waits(limit) || fairKeyOf(limit) === undefined) return;

  const message =
    'if one client causes a 429 from the upstream, "follow" pauses all clients, even though ' +
    '"fair" is set';
  const hint = 'remove follow, unless you trust all clients that share a key';
  warner(context, 'unfair-follow').atValue(`limits/${limit.name}/follow`, message, hint);
}

function warnWhereNobodyWaits({ name, mode }: LimitShape, context: ValidationContext): void {
  const { forwardAuth, rateLimitService } = context.file;
  const warn = (message: string, hint: string): void =>
    warner(context, 'idle-wait').atValue(`limits/${name}/wait`, message, hint);

  if (mode === 'shadow') {
    warn(
      'a limit in shadow mode never makes requests wait',
      'wait applies only with mode: enforce',
    );
    return;
  }

  const hint = 'wait applies only to requests that are sent through Sluice';
  if (forwardAuth !== undefined)
    warn('forward auth never makes requests wait: it denies them immediately', hint);
  if (rateLimitService !== undefined)
    warn('Envoy’s rate limit service never makes requests wait', hint);
}

/** @param isForwarded whether a route with an upstream has the limit */
function warnWhereNobodyFollows(
  limit: LimitShape,
  isForwarded: boolean,
  context: ValidationContext,
): void {
  const { forwardAuth, rateLimitService } = context.file;
  const warn = (message: string, hint: string): void =>
    warner(context, 'idle-follow').atValue(`limits/${limit.name}/follow`, message, hint);

  if (limit.mode === 'shadow') {
    warn('shadow limits never pause a key', 'follow applies only with mode: enforce');
    return;
  }

  const hint = 'follow applies only to requests that Sluice forwards to an upstream';
  if (!isForwarded) warn('follow has no effect: no route with this limit has an upstream', hint);
  if (forwardAuth !== undefined) warn('forward auth never sees a 429 from the upstream', hint);
  if (rateLimitService !== undefined) {
    warn('Envoy’s rate limit service never sees a 429 from the upstream', hint);
  }
}

function hasQueue(route: RouteShape, { limits }: FileShape): boolean {
  return route.limits.flatMap(({ name }) => limits.get(name) ?? []).some(waits);
}

function checkRoutePriorities(context: ValidationContext): void {
  for (const [i, route] of context.file.routes.entries()) {
    if (route.priority === undefined || hasQueue(route, context.file)) continue;
    if (alternativesOf(route, i).some((other) => hasQueue(other.route, context.file))) continue;

    const message = 'priority has no effect: no request waits on this route';
    const hint = 'add an enforced limit with wait, or remove priority';
    warner(context, 'idle-priority').atValue(`routes/${i}/priority`, message, hint);
  }
}

/** The priority of a plan applies on the routes of its limit that have a queue and no priority. */
function checkPlanPriorities(context: ValidationContext): void {
  const { file } = context;
  const routes = effectiveRoutes(file).filter(
    (each) => each.priority === undefined && hasQueue(each, file),
  );
  const effective = limitNamesOf(routes);

  for (const { name, mode, plans } of file.limits.values()) {
    if (mode === 'enforce' && effective.has(name)) continue;

    for (const plan of plans.values()) {
      if (plan.priority === undefined) continue;

      const path = `limits/${name}/plans/${plan.name}/priority`;
      const message = 'priority has no effect on any route with this limit';
      const hint =
        mode === 'shadow'
          ? 'it applies only with mode: enforce'
          : 'the priority of a plan applies only if the route has an enforced limit with ' +
            '"wait" and does not set its own priority';
      warner(context, 'idle-priority').atValue(path, message, hint);
    }
  }
}
