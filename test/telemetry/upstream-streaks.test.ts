/** The streaks of successes and failures, which show whether an upstream is down or is back. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { Metrics } from '../../src/telemetry/metrics/metrics.ts';
import { requestEvent } from '../support/inputs/request-events.ts';

function createMetrics(): Metrics {
  const metrics = new Metrics({ version: '1' });
  metrics.declare({ routes: [], limits: [], upstreams: [{ name: 'shop', servers: [] }] });
  return metrics;
}

it('counts the streaks of an upstream, in a worker and in its supervisor', (t) => {
  const worker = createMetrics();
  const supervisor = createMetrics();
  t.after(() => {
    worker.close();
    supervisor.close();
  });

  for (const [statuses, failures, successes] of [
    [[200, 200], 0, 2],
    [[502, 503], 2, 0],
    [[500], 3, 0],
    [[200, 404, 301], 3, 3],
    [[200, 500], 1, 0],
    [[500, 200, 500, 200, 500], 1, 0],
  ] as const) {
    for (const status of statuses)
      worker.requestFinished(requestEvent({ upstream: 'shop', status }));
    supervisor.addReport(worker.takeReport());
    for (const metrics of [worker, supervisor]) {
      const totals = metrics.totals().upstreams.get('shop');
      assert.deepEqual([totals?.lastFailureStreak, totals?.successStreak], [failures, successes]);
    }
  }
});
