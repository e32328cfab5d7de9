/** Finds the priorities with which requests can arrive at a limit. */
import type { Priority } from '../../base/vocabulary/limit-options.ts';
import { PRIORITIES } from '../../base/vocabulary/limit-options.ts';
import { effectiveRoutes } from '../routes/alternative-routes.ts';
import type { FileShape, RouteShape } from '../schema/shapes.ts';

type Routing = Pick<FileShape, 'routes' | 'limits'>;

/** Returns the priorities that requests can have, by the name of each limit that a route uses. */
export function prioritiesByLimit(file: Routing): ReadonlyMap<string, ReadonlySet<Priority>> {
  const byLimit = new Map<string, Set<Priority>>();
  for (const route of effectiveRoutes(file)) {
    const priorities = prioritiesOn(route, file);
    for (const { name } of route.limits) {
      byLimit.set(name, new Set([...(byLimit.get(name) ?? []), ...priorities]));
    }
  }
  return byLimit;
}

/** Returns the different settings of `priority` among routes. */
export function routePrioritiesOf(routes: readonly RouteShape[]): (Priority | undefined)[] {
  return [...new Set(routes.map(({ priority }) => priority))];
}

/** The priority of a route takes precedence over the priorities of enforced plans. */
function prioritiesOn(route: RouteShape, { limits }: Routing): Priority[] {
  if (route.priority !== undefined) return [route.priority];

  const plans = route.limits
    .flatMap(({ name }) => limits.get(name) ?? [])
    .filter(({ mode }) => mode === 'enforce')
    .flatMap((limit) => [...limit.plans.values()]);
  return ['normal', ...plans.flatMap(({ priority }) => priority ?? [])];
}

/** Returns the highest of the priorities, or `normal` if there are none. */
export function highestOf(priorities: ReadonlySet<Priority> | undefined): Priority {
  return PRIORITIES.find((priority) => priorities?.has(priority)) ?? 'normal';
}
