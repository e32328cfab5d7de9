/**
 * Unreachable routes. `expected` implements the rules a second time, by comparing every two routes.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import type { PathMode } from '../../../src/base/text/patterns.ts';
import { loosePattern } from '../../../src/base/text/patterns.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { hostCovers, pathCovers } from '../../support/conformance/pattern-model.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';
import { countLookups } from '../../support/time/count-lookups.ts';

interface Route {
  readonly host: string | undefined;
  readonly path: string | undefined;
  readonly method: readonly string[] | undefined;
  readonly paths: PathMode;
}

function textOf(routes: readonly Route[]): string {
  const servers = 'servers: [http://127.0.0.1:1]';
  return [
    `upstreams: { loose: { ${servers} }, exact: { ${servers}, paths: exact } }`,
    'routes:',
    ...routes.map(
      ({ paths, ...match }) => `  - { match: ${JSON.stringify(match)}, upstream: ${paths} }`,
    ),
  ].join('\n');
}

/** Upstreams without a route would be errors too. */
const USES: readonly Route[] = (['loose', 'exact'] as const).map((paths) => ({
  host: `${paths}.org`,
  path: undefined,
  method: undefined,
  paths,
}));

/** Code and message of each error, or else of each warning that compares two routes. */
function check(routes: readonly Route[]): string[] {
  const result = loadConfig(textOf(routes), 'f', {});
  const found = 'errors' in result ? result.errors : result.warnings;
  return found
    .filter(({ code }) => code !== 'trailing-slash')
    .map(({ code, message }) => `${code}: ${message}`);
}

function expected(all: readonly Route[]): string[] {
  const routes = all.map((route, i) => ({
    ...route,
    path: (route.path ?? '/*').replace(/\{\w+\}/, '{}'),
    name: `route ${i + 1}`,
  }));
  type Named = (typeof routes)[number];
  const isRespelled = (a: Named, b: Named): boolean =>
    (a.paths === 'loose' || b.paths === 'loose') &&
    a.host === b.host &&
    loosePattern(a.path) === loosePattern(b.path) &&
    a.path !== b.path;
  const covering = (route: Named, others: readonly Named[]): string | undefined => {
    const by: string[] = [];
    const left = route.method && new Set(route.method);
    for (const { method, name } of others) {
      if (method === undefined) return `${route.name} is unreachable: ${name} always matches first`;
      const taken = method.includes('GET') ? [...method, 'HEAD'] : method;
      if (taken.filter((one) => left?.delete(one)).length > 0) by.push(name);
      if (left?.size !== 0) continue;
      const verb = by.length === 1 ? 'matches' : 'match';
      return `${route.name} is unreachable: ${by.join(' and ')} always ${verb} first`;
    }
    return undefined;
  };
  const found = routes.flatMap((route, i) => {
    const near = routes
      .slice(0, i)
      .filter((other) => hostCovers(other.host, route.host))
      .filter((other) => pathCovers(loosePattern(other.path), loosePattern(route.path)));
    const exactly = near.filter((other) => pathCovers(other.path, route.path));
    const loosely = near.filter(
      (other) => exactly.includes(other) || (other.paths === 'loose' && !isRespelled(other, route)),
    );
    const covered = covering(route, loosely);
    if (covered !== undefined) return [`shadowed-route: ${covered}`];
    const respelled = near
      .filter((other) => isRespelled(other, route))
      .find(({ method }) => method?.some((one) => route.method?.includes(one) ?? true) ?? true);
    if (respelled === undefined) return [];
    const names = `${respelled.name} and ${route.name}`;
    return [
      `respelled-route: the paths of ${names} differ only in case, trailing slashes or ;parameters`,
    ];
  });
  const errors = found.filter((text) => text.startsWith('shadowed-route'));
  return errors.length > 0 ? errors : found;
}

test('finds the same unreachable routes as comparing every two routes', () => {
  const optional = <T>(...values: T[]) => fc.option(fc.constantFrom(...values), { nil: undefined });
  const route = fc.record({
    host: optional('a.com', 'b.a.com', '*.a.com', '*.b.a.com', '*.com'),
    path: optional(
      ...[
        '/*',
        '/x',
        '/X',
        '/x/',
        '/x/*',
        '/X/*',
        '/x;a/*',
        '/x/y',
        '/x/Y',
        '/x/y/*',
        '/xy/*',
        '/',
        '/x*',
        '/X*',
        '/x/y*',
      ],
      ...['/{a}', '/{B}', '/{a}/*', '/x/{a}', '/X/{b}', '/{a}/y/', '/{a}/{a}/*'],
    ),
    method: fc.option(
      fc.uniqueArray(fc.constantFrom('GET', 'HEAD', 'POST', 'PUT'), { minLength: 1 }),
      {
        nil: undefined,
      },
    ),
    paths: fc.constantFrom('loose' as const, 'exact' as const),
  });
  fc.assert(
    fc.property(fc.array(route, { maxLength: 8 }), (some) => {
      const routes = [...USES, ...some];
      assert.deepEqual(check(routes), expected(routes));
    }),
    { numRuns: randomRuns(3_000) },
  );
});

test('the cost of the check grows with the number of routes, not with its square', () => {
  const lookups = (count: number): number => {
    const routes = Array.from({ length: count }, (_, i) => ({
      host: i % 2 === 0 ? undefined : `${i}.com`,
      path: `/api/${i % 3 === 0 ? 'same' : i}/*`,
      method: ['GET'],
      paths: 'loose' as const,
    }));
    return countLookups(() => check([...USES, ...routes]));
  };
  assert.ok(lookups(2_000) < 5 * lookups(500));
});
