/** What requests of lower priorities leave free of a rate, from the file to the decision. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { silentLogger } from '../../../src/base/logger.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { copiesOf } from '../../../src/config/routes/route-copies.ts';
import { createLimiter } from '../../../src/limiter/limiter.ts';
import { LocalStrategy } from '../../../src/sharing/local/local-strategy.ts';
import { facts } from '../../support/instances/limiter.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';

const SHARED = { key: 'global', rate: '64/1m', wait: '20s' };
const FREE_CUSTOMER = facts({ headers: { 'x-plan': 'free' } });
const PLANS = { plan: 'header:x-plan', plans: { pro: { priority: 'high' } } };

/** Starts a limit that has one route for each priority. `undefined` is a route that sets none. */
function start(settings: object, priorities: readonly (string | undefined)[] = ['low', 'high']) {
  const routes = priorities.map((priority, index) => ({
    match: { path: `/${index}` },
    respond: {},
    limits: ['app'],
    priority,
  }));
  const limits = { app: { ...SHARED, ...settings } };
  const customers = 'plans' in settings ? 'header:x-api-key' : undefined;
  const text = JSON.stringify({ trustedProxies: ['192.0.2.0/24'], customers, routes, limits });
  const result = loadConfig(text, 'sluice.yaml', {});
  assert.ok('config' in result, JSON.stringify(result));
  const { config } = result;

  const clock = new VirtualClock();
  const telemetry = silentTelemetry;
  const strategy = new LocalStrategy({ clock, telemetry, maxKeys: 100 });
  const counts = { admitted: 0, checks: 0 };
  const reserve = strategy.reserve.bind(strategy);
  strategy.reserve = (checks) => {
    counts.checks += 1;
    return reserve(checks);
  };
  const logger = {
    ...silentLogger,
    error: (fields: object) => assert.fail(JSON.stringify(fields)),
  };
  const compiled = createLimiter({
    clock,
    telemetry,
    // The waiting room logs a failed assertion instead of throwing it.
    logger,
    errors: errorLogOf(logger),
    strategies: new Map([['local', strategy]]),
    headers: 'draft',
  }).compile([...config.limits.values()]);

  /** Sends requests to a route, and returns how many requests of any route pass within a time. */
  async function admitted(index: number, count: number, ms = 0): Promise<number> {
    const route = config.routes.flatMap(copiesOf)[index] ?? assert.fail('no such route');
    const set = compiled.set(route.limits, undefined, undefined, route.priority);
    const before = counts.admitted;
    for (let sent = 0; sent < count; sent++) {
      const { signal } = new AbortController();
      void Promise.resolve(set.decide(FREE_CUSTOMER, { waiting: { signal } })).then(
        ({ response }) => {
          if (response === undefined) counts.admitted += 1;
        },
      );
    }

    const until = clock.monotonic() + ms;
    do await nextIteration();
    while (clock.step(until));
    return counts.admitted - before;
  }
  return { admitted, counts };
}

describe('a rate that several priorities share', () => {
  it('keeps an eighth free for each step', async () => {
    const { admitted } = start({}, ['low', undefined, 'high']);

    assert.equal(await admitted(0, 100), 48);
    assert.equal(await admitted(1, 100), 8);
    assert.equal(await admitted(2, 100), 8);
  });

  it('admits a high request while low ones sleep, and does not poll for them in vain', async () => {
    const { admitted, counts } = start({ wait: '90s' });
    assert.equal(await admitted(0, 100, 2_000), 48);

    assert.equal(await admitted(1, 1), 1);
    await admitted(0, 0, 10_000);
    assert.ok(counts.checks < 120, `${counts.checks} checks`);
  });

  it('never keeps all of its capacity free', async () => {
    const bucket = { algorithm: 'token-bucket', rate: '1/1s', burst: 1 };
    assert.equal(await start(bucket).admitted(0, 5, 5_000), 5);
    assert.equal(await start({ cost: 60 }).admitted(0, 2), 1);
  });

  it('keeps units free for a higher plan', async () => {
    assert.equal(await start(PLANS, [undefined]).admitted(0, 100), 56);
  });

  it('keeps units of a client free for its other routes', async () => {
    assert.equal(await start({ key: 'ip' }).admitted(0, 100), 48);
  });
});

describe('a rate keeps nothing free', () => {
  const cases: Record<string, Parameters<typeof start>> = {
    'without wait': [{ wait: undefined }],
    'of a window above a minute': [{ rate: '64/2m' }],
    'if all routes have one priority': [{}, ['low', 'low']],
    'if each route has its own counters': [{ key: 'path' }],
    "of a customer's own quota for a higher plan": [{ ...PLANS, key: 'ip' }, [undefined]],
    "of a customer's own quota because its plan is low": [
      { key: 'ip', plan: 'header:x-plan', plans: { free: { priority: 'low' } } },
      [undefined, 'normal'],
    ],
  };
  for (const [name, setup] of Object.entries(cases)) {
    it(name, async () => assert.equal(await start(...setup).admitted(0, 100), 64));
  }
});
