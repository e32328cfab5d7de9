/** Checks the text format of the metrics with promtool, the linter of Prometheus. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { Metrics } from '../../../src/telemetry/metrics/metrics.ts';
import { requestEvent } from '../../support/inputs/request-events.ts';
import { scrapeText } from '../../support/instances/metrics.ts';
import { requireServer } from '../../support/servers/servers.ts';

const NAMES = {
  routes: [{ name: 'orders' }, { name: 'a "quoted"\\ name' }],
  limits: [
    { name: 'per-client', sharing: 'redis', onFailure: 'local' },
    { name: 'burst', sharing: 'local', onFailure: 'deny' },
  ],
  upstreams: [{ name: 'shop', servers: ['http://10.0.0.1:3000'] }],
} as const;

function checkWithPromtool(body: string): { status: number | null; output: string } {
  const { status, stdout, stderr } = spawnSync(requireServer('promtool'), ['check', 'metrics'], {
    input: body,
    encoding: 'utf8',
  });
  return { status, output: stdout + stderr };
}

describe('metrics', () => {
  let metrics: Metrics;
  beforeEach(() => {
    metrics = new Metrics({ version: '1.2.3', clock: systemClock });
    metrics.declare(NAMES);
  });
  afterEach(() => metrics.close());

  it('pass promtool’s check, with series in every family', async () => {
    metrics.requestFinished(requestEvent());
    metrics.decision('per-client', 'redis', 'cached_denial');
    metrics.decisionTime('redis', 0.0003);
    metrics.fallback('per-client', 'local');
    metrics.storeRoundtrip(0.0004, 12);
    metrics.storeError('timeout');
    metrics.circuit('open');
    metrics.configReload('failure', 'source');
    metrics.evicted('local');
    metrics.upstreamEjected('shop', 'http://10.0.0.1:3000');
    metrics.upstreamRetry('shop');
    metrics.peerMessage('gossip', 'sent', 120);
    metrics.peerMessageRejected('clock');
    metrics.staleness('mesh', 0.1);
    const body = await scrapeText(metrics);
    assert.deepEqual(checkWithPromtool(body), { status: 0, output: '' });
    // Proves that the check can fail: promtool rejects a counter without `_total`.
    const broken = body.replaceAll('sluice_requests_total', 'sluice_requests');
    assert.notEqual(checkWithPromtool(broken).status, 0);
  });

  it('pass promtool’s check with running and exited workers', async () => {
    const worker = await metrics.takeProcessSnapshot();
    metrics.watch({
      workers: () => 1,
      workerProcesses: { refresh: async () => {}, snapshots: () => [worker] },
    });
    metrics.workerExited({ process: worker, logLinesDropped: 3 });

    assert.deepEqual(checkWithPromtool(await scrapeText(metrics)), { status: 0, output: '' });
  });

  it('pass promtool’s check with a family of many pieces', async () => {
    const routes = Array.from({ length: 100 }, (_, i) => ({ name: `route-${i}` }));
    metrics.declare({ routes, limits: [], upstreams: [] });
    for (const { name } of routes) metrics.requestFinished(requestEvent({ route: name }));

    assert.deepEqual(checkWithPromtool(await scrapeText(metrics)), { status: 0, output: '' });
  });
});
