/** Checks what is special about the alternative routes that `otherwise` defines. */
import type { WrittenAlternative } from '../routes/alternative-routes.ts';
import {
  alternativesOf,
  withInheritedChanges,
  worksInForwardAuth,
} from '../routes/alternative-routes.ts';
import type { RouteShape } from '../schema/shapes.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter, warner } from './validation-context.ts';

/** Reports alternatives that repeat a limit, have no bound, or get no requests. */
export function checkOtherwise(context: ValidationContext): void {
  for (const [index, route] of context.file.routes.entries()) {
    for (const alternative of alternativesOf(route, index)) {
      checkRepeatedLimits(alternative, route, context);
      warnIfUnlimited(alternative, context);
      warnIfIdle(alternative, route, context);
    }
  }
}

function checkRepeatedLimits(
  { route: alternative, path, limit }: WrittenAlternative,
  route: RouteShape,
  context: ValidationContext,
): void {
  for (const [i, { name }] of alternative.limits.entries()) {
    if (!route.limits.some((entry) => entry.name === name)) continue;

    const message =
      name === limit
        ? `limit "${name}" has already denied every request that reaches this alternative route`
        : `limit "${name}" already applies, because the main route lists it`;
    const hint = 'remove it here, or name another limit';
    reporter(context, 'duplicate-entry').atValue(`${path}/limits/${i}/limit`, message, hint);
  }
}

/** The other limits of the route do not count: they were not meant to protect this upstream. */
function warnIfUnlimited({ route, path }: WrittenAlternative, context: ValidationContext): void {
  const { limits } = context.file;
  const isLimited = route.limits.some(({ name }) => limits.get(name)?.mode !== 'shadow');
  if (route.upstream === undefined || isLimited) return;

  const message = 'this alternative route forwards denied requests, but has no limit of its own';
  const hint = 'add a limit to otherwise.limits, with a rate that the upstream can serve';
  warner(context, 'unlimited-otherwise').atKey(path, message, hint);
}

function warnIfIdle(
  { route: alternative, path, limit }: WrittenAlternative,
  route: RouteShape,
  context: ValidationContext,
): void {
  const { limits, forwardAuth } = context.file;
  const effective = withInheritedChanges(alternative, route);
  if (limits.get(limit)?.mode === 'shadow') {
    const message = `this alternative route is never used while limit "${limit}" is in shadow mode`;
    warner(context, 'idle-otherwise').atKey(path, message, 'set mode: enforce to use it');
  } else if (forwardAuth !== undefined && !worksInForwardAuth(effective, route)) {
    const message = 'forward auth denies these requests, because it cannot reroute or rewrite them';
    const hint = 'use redirect or respond, or send these requests through Sluice';
    warner(context, 'idle-check').atKey(path, message, hint);
  }
}
