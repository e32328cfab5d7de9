/** The series of each node of Redis, while nodes fail, leave and return. */
import assert from 'node:assert/strict';
import { after, describe, it } from 'node:test';
import type { StoreNodeState } from '../../../src/base/vocabulary/telemetry.ts';
import { ratesBetween } from '../../../src/extensions/dashboard/traffic/rates.ts';
import { Metrics } from '../../../src/telemetry/metrics/metrics.ts';
import { scrapeText } from '../../support/instances/metrics.ts';

const UP: StoreNodeState = { node: 'a:1', state: 'up' };

function metricsOf(storeNodes: () => readonly StoreNodeState[]): Metrics {
  const metrics = new Metrics({ version: '0.0.0' });
  after(() => metrics.close());
  metrics.watch({ storeNodes });
  return metrics;
}

describe('the series of a node of Redis', () => {
  it('have the worst state of all workers, and no buckets', async () => {
    const metrics = metricsOf(() => [UP, { node: 'a:1', state: 'unreachable', cause: 'x' }, UP]);
    metrics.storeRoundtrip(0.25, 1, 'a:1');
    metrics.storeRoundtrip(0.5, 1, 'a:1');

    assert.deepEqual((await scrapeText(metrics)).match(/^.*node=.*$/gm), [
      'sluice_store_node_up{node="a:1"} 0',
      'sluice_store_node_calls_total{node="a:1"} 2',
      'sluice_store_node_call_seconds_total{node="a:1"} 0.75',
    ]);
  });

  it('keep the report of one worker on a replica, whatever the others see', () => {
    const recovering = { ...UP, state: 'recovering' } as const;
    const metrics = metricsOf(() => [UP, { ...UP, isReplica: true }, recovering]);

    const { state, isReplica } = metrics.totals().storeNodes.get('a:1') ?? {};
    assert.deepEqual([state, isReplica], ['recovering', true]);
  });

  it('are dropped when it leaves, and count from zero when it returns', async () => {
    let nodes = [UP];
    const metrics = metricsOf(() => nodes);
    for (let i = 0; i < 10; i++) metrics.storeRoundtrip(0.001, 1, 'a:1');
    const before = metrics.totals();

    nodes = [];
    assert.doesNotMatch(await scrapeText(metrics), /node=/);

    nodes = [UP];
    metrics.storeRoundtrip(0.001, 1, 'a:1');
    const now = metrics.totals();
    const returned = now.storeNodes.get('a:1');
    assert(returned);
    assert.equal(ratesBetween(before, now, 1).storeNode(returned).perSecond, 1);
  });
});
