/** Answers questions about all routes once, because thousands of limits may each ask them. */

import type { FileShape, RouteShape } from '../schema/shapes.ts';
import type { WrittenRoute } from './alternative-routes.ts';
import { effectiveRoutes, writtenRoutes } from './alternative-routes.ts';

/** The routes and alternatives of a file by the limits that they have, in the order of the file. */
export class RouteIndex {
  /** Whether any route has `requireCustomer`. */
  readonly requiresCustomer: boolean;
  readonly #written: ReadonlyMap<string, readonly WrittenRoute[]>;
  readonly #effective: ReadonlyMap<string, readonly RouteShape[]>;

  constructor(file: Pick<FileShape, 'routes'>) {
    this.requiresCustomer = file.routes.some(({ requireCustomer }) => requireCustomer);
    this.#written = byLimit(writtenRoutes(file), ({ route }) => route.limits);
    this.#effective = byLimit(effectiveRoutes(file), ({ limits }) => limits);
  }

  /** Returns the routes and alternatives in which a limit is written. */
  naming(limit: string): readonly WrittenRoute[] {
    return this.#written.get(limit) ?? [];
  }

  /** Returns the routes and alternatives to which a limit applies, each with all of its limits. */
  applying(limit: string): readonly RouteShape[] {
    return this.#effective.get(limit) ?? [];
  }
}

function byLimit<Route>(
  routes: readonly Route[],
  limitsOf: (route: Route) => RouteShape['limits'],
): Map<string, Route[]> {
  const groups = new Map<string, Route[]>();
  for (const route of routes) {
    for (const limit of new Set(limitsOf(route).map(({ name }) => name))) {
      const group = groups.get(limit) ?? [];
      group.push(route);
      groups.set(limit, group);
    }
  }
  return groups;
}
