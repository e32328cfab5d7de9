import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadConfig } from '../../src/config/load-config.ts';
import type { Clock } from '../../src/core/clock.ts';
import { systemClock } from '../../src/core/clock.ts';
import { systemRandom } from '../../src/core/random.ts';
import { DataPlane } from '../../src/runtime/data-plane.ts';
import { createLogger } from '../../src/telemetry/log.ts';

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
  const clock: Clock = {
    now: () => systemClock.now(),
    monotonic: () => systemClock.monotonic(),
    every: (ms, fn) => systemClock.every(ms, fn),
    endOfTurn: (fn) => systemClock.endOfTurn(fn),
    after: (_, fn) => {
      systemClock.endOfTurn(() => {
        steps.push(new Set());
        fn();
      });
      return { cancel: () => {} };
    },
  };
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
