/**
 * Loading a configuration takes steps in proportion to its size. V8 counts the steps, which changes
 * this process for good, so this is a system test.
 *
 * @ownProcess It turns off the optimizing compilers.
 */
import assert from 'node:assert/strict';
import { Session } from 'node:inspector/promises';
import { test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { stringify } from 'yaml';

// Optimized code does not count its calls.
setFlagsFromString('--no-turbofan');
setFlagsFromString('--no-maglev');
const session = new Session();
session.connect();
await session.post('Profiler.enable');
// V8 counts the iterations of loops only in code that it compiles afterwards.
await session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: true });
const { loadConfig } = await import('../../src/config/load-config.ts');

const BY_CUSTOMER = { key: 'header:x-tenant', rate: '100/1m' };

/** These limits are used in rotation, so that each check of a limit has something to look at. */
const LIMITS = [
  { key: 'ip', rate: '100/1m' },
  { ...BY_CUSTOMER, plans: { pro: { rate: '900/1m', priority: 'high' } } },
  { ...BY_CUSTOMER, overrides: [{ key: 'acme', rate: '900/1m' }] },
  { key: 'header:x-shop', showKey: ['header:x-shop'], rate: '100/1m' },
  { key: 'ip', rate: '100/1m', ban: { after: 10, for: '1h' }, match: { method: 'POST' } },
  { key: 'global', algorithm: 'concurrency', max: 8, wait: '5s', fair: 'ip' },
  { deny: true, match: { method: 'TRACE' } },
  { key: 'header:x-api-key', rate: '100/1m', cost: { response: 'header:x-cost' } },
];

const ROUTES = 20 * LIMITS.length;

/** Returns a file in which each route has a limit and an upstream of its own. */
function fileWith(routeCount: number): string {
  const numbers = Array.from({ length: routeCount }, (_, i) => i);
  const routes = numbers.map((i) => ({
    name: `r${i}`,
    match: { path: `/a/${i}` },
    upstream: `u${i}`,
    limits: [
      i % LIMITS.length === 0 ? { limit: `l${i}`, otherwise: { upstream: 'u1' } } : `l${i}`,
      'all',
    ],
  }));
  const upstreams = numbers.map((i) => [`u${i}`, { servers: [`http://127.0.0.1:${3_000 + i}`] }]);
  const limits = numbers.map((i) => [`l${i}`, LIMITS[i % LIMITS.length]]);
  const file = {
    customers: BY_CUSTOMER.key,
    upstreams: Object.fromEntries(upstreams),
    routes,
    limits: { ...Object.fromEntries(limits), all: { key: 'ip', rate: '5000/1m' } },
  };
  return stringify(file, { aliasDuplicateObjects: false });
}

/** Loads a file, and returns how often the busiest block of each function has run. */
async function stepsByFunction(routeCount: number): Promise<Map<string, number>> {
  const file = fileWith(routeCount);
  await session.post('Profiler.takePreciseCoverage');
  const loaded = loadConfig(file, 'sluice.yaml', {});
  const { result: scripts } = await session.post('Profiler.takePreciseCoverage');
  assert.ok('config' in loaded, JSON.stringify(loaded).slice(0, 2_000));

  const steps = new Map<string, number>();
  for (const { url, functions } of scripts) {
    for (const { functionName, ranges } of functions) {
      const name = `${functionName} at offset ${ranges[0]?.startOffset} of ${url}`;
      steps.set(name, Math.max(...ranges.map(({ count }) => count)));
    }
  }
  return steps;
}

test('four times as many routes and limits take at most five times as many steps', async () => {
  const small = await stepsByFunction(ROUTES);
  const large = await stepsByFunction(4 * ROUTES);

  const growing = [...large]
    .filter(([name, steps]) => steps > ROUTES && steps > 5 * (small.get(name) ?? 0))
    .map(([name, steps]) => `${name}: ${small.get(name)} steps, and then ${steps}`);
  assert.ok(large.size > 100);
  assert.deepEqual(growing, []);
});
