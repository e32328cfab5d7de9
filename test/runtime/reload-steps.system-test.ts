/** A reload compiles limits in short steps, and changes their top keys only if it succeeds. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { systemRandom } from '../../src/base/random.ts';
import { loadConfig } from '../../src/config/load-config.ts';
import { DataPlane } from '../../src/runtime/data-plane.ts';
import { createLogger } from '../../src/telemetry/log.ts';
import { facts } from '../support/instances/limiter.ts';
import { systemClockWith } from '../support/time/system-clock-with.ts';

test('a reload compiles at most 500 limits in one step', async () => {
  const names = Array.from({ length: 2_000 }, (_, i) => `limit-${i}`);
  const text = JSON.stringify({
    upstreams: { u: { servers: ['http://127.0.0.1:1'] } },
    routes: names.map((name) => ({ match: { path: `/${name}` }, upstream: 'u', limits: [name] })),
    limits: Object.fromEntries(names.map((name) => [name, { key: 'ip', rate: '1/1m' }])),
  });
  const result = loadConfig(text, 'sluice.yaml', {});
  assert.ok('config' in result);
  const { config } = result;

  const steps = [new Set<string>()];
  const clock = systemClockWith({
    after: (_, fn) => {
      systemClock.endOfIteration(() => {
        steps.push(new Set());
        fn();
      });
      return { cancel: () => {} };
    },
  });
  const logs = createLogger({ level: 'silent' });
  const dataPlane = await DataPlane.create({
    config,
    version: '1',
    clock,
    random: systemRandom,
    logs,
  });
  try {
    // Records when the rates of a limit are read.
    const limits = Array.from(config.limits, ([name, limit]) => {
      const { rates } = limit;
      const get = (): typeof rates => {
        steps.at(-1)?.add(name);
        return rates;
      };
      return [
        name,
        Object.defineProperty({ ...limit }, 'rates', { get, enumerable: true }),
      ] as const;
    });
    await dataPlane.apply({ ...config, limits: new Map(limits) });
    const sizes = steps.map(({ size }) => size);
    assert.ok(Math.max(...sizes) <= 500, sizes.join(' '));
    assert.equal(new Set(steps.flatMap((step) => [...step])).size, names.length);
  } finally {
    await dataPlane.close();
  }
});

test('only a reload that succeeds changes the top keys of limits', async (t) => {
  function configWith(limits: Record<string, object>) {
    const routes = [{ respond: { status: 204 }, limits: Object.keys(limits) }];
    const result = loadConfig(JSON.stringify({ routes, limits }), 'sluice.yaml', {});
    assert.ok('config' in result);
    return result.config;
  }
  const limit = { key: 'ip', rate: '100/1h' };
  const config = configWith({ kept: limit, removed: limit });
  const changed = configWith({ kept: { ...limit, cost: 5 } });

  const logs = createLogger({ level: 'silent' });
  const options = { config, version: '1', clock: systemClock, random: systemRandom, logs };
  const dataPlane = await DataPlane.create(options);
  t.after(() => dataPlane.close());
  const { limiter } = dataPlane;
  async function send(name: string): Promise<void> {
    const decision = await limiter.limits.set([{ name }]).decide(facts());
    assert.ok('charges' in decision);
    decision.charges?.settle();
  }
  await send('removed');

  await dataPlane.apply(changed);
  await send('kept');
  assert.equal(limiter.topKeys.ofInstance('kept')?.used.keys[0]?.count, 5);
  await dataPlane.apply(config);
  assert.deepEqual(limiter.topKeys.ofInstance('removed')?.requested.keys, []);

  // During a shutdown, a reload fails after it has compiled all limits.
  await send('removed');
  await dataPlane.drain();
  await assert.rejects(dataPlane.apply(changed), { code: 'SLUICE_STOPPING' });
  assert.equal(limiter.topKeys.ofInstance('removed')?.requested.keys.length, 1);

  await assert.rejects(dataPlane.apply(configWith({ removed: { ...limit, cost: 5 } })));
  await send('removed');
  assert.deepEqual(limiter.topKeys.ofInstance('removed')?.used.keys, []);
});
