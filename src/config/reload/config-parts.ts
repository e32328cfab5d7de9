/**
 * Divides a large configuration into parts that can be copied one at a time, for example between
 * threads at a reload, and joins the parts again.
 */
import type { Config } from '../config.ts';

/** Copying this number of routes and limits takes about 5 ms. */
const PART_SIZE = 500;

/**
 * Divides a configuration, because copying 10,000 routes and limits in one step would delay
 * requests by 60 ms.
 */
export function* partsOf({ routes, limits, ...others }: Config): Generator<Partial<Config>> {
  yield others;
  const entries = [...limits];
  for (let i = 0; i < Math.max(routes.length, entries.length); i += PART_SIZE) {
    const end = i + PART_SIZE;
    yield { routes: routes.slice(i, end), limits: new Map(entries.slice(i, end)) };
  }
}

/** Rebuilds a configuration from all parts of {@link partsOf}, in their order. */
export function joinParts([others, ...parts]: readonly Partial<Config>[]): Config {
  const routes = parts.flatMap((part) => part.routes ?? []);
  return {
    ...others,
    routes,
    limits: new Map(parts.flatMap((part) => [...(part.limits ?? [])])),
  } as Config;
}
