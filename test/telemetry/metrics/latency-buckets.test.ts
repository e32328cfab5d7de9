/** A quantile is interpolated within its bucket, so wide buckets show latencies that never were. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { loadConfig } from '../../../src/config/load-config.ts';
import { ROUNDTRIP_SECONDS } from '../../../src/telemetry/metrics/metric-families.ts';

describe('the buckets of decisions and round trips', () => {
  it('at most double from 10 ms to 1 s', () => {
    const bounds = ROUNDTRIP_SECONDS.filter((bound) => bound >= 0.01);
    const jumps = bounds.filter((bound, i) => bound > 2 * (bounds[i - 1] ?? bound));
    assert.deepEqual(jumps, []);
    assert.equal(bounds.at(-1), 1);
  });

  it('have a bound a little above the default timeouts of Redis and peers', () => {
    const file = {
      routes: [{ respond: {} }],
      redis: { url: 'redis://127.0.0.1:6379' },
      peers: { discovery: { hosts: ['127.0.0.1:7946'] }, secret: 's'.repeat(40) },
    };
    const loaded = loadConfig(JSON.stringify(file), 'sluice.yaml', {});
    assert.ok('config' in loaded, JSON.stringify(loaded));

    for (const store of [loaded.config.redis, loaded.config.peers]) {
      const timeout = (store ?? assert.fail()).timeoutMs / 1_000;
      const next = ROUNDTRIP_SECONDS.find((bound) => bound > timeout) ?? assert.fail();
      assert.ok(next >= 1.1 * timeout && next <= 1.25 * timeout, `${next} s after ${timeout} s`);
    }
  });
});
