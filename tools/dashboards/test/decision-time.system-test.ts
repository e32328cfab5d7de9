/** Runs the query of the tile for the decision time in a real Prometheus. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { it } from 'node:test';
import { Metrics } from '../../../src/telemetry/metrics/metrics.ts';
import { scrapeText } from '../../../test/support/instances/metrics.ts';
import { freePort } from '../../../test/support/machine/free-port.ts';
import { startPrometheus } from '../../../test/support/servers/prometheus.ts';
import { eventually } from '../../../test/support/time/eventually.ts';
import { withAllFilters } from '../../demo/panels.ts';
import { overview } from '../overview.ts';

it('the overview names the slowest strategy, even if it makes few of the decisions', async (t) => {
  const panels = overview.rows.flatMap((row) => row.panels);
  const query = panels.find(({ title }) => title === 'Decision time (p99)')?.queries[0];
  assert.ok(query);

  const metrics = new Metrics({ version: '1' });
  t.after(() => metrics.close());
  // A strategy that has become idle has the quantile NaN.
  metrics.decisionTime('leader', 0.2);
  await using server = createServer(async (_request, response) => {
    for (let i = 0; i < 1_000; i++) metrics.decisionTime('local', 0.000_015);
    metrics.decisionTime('redis', 0.0022);
    response.setHeader('content-type', 'text/plain; version=0.0.4');
    response.end(await scrapeText(metrics));
  });
  const port = await freePort();
  await once(server.listen(port, '127.0.0.1'), 'listening');
  await using prometheus = await startPrometheus({ targets: [`127.0.0.1:${port}`] });

  const [slowest, ...others] = await eventually(
    'the tile has a value',
    async () => {
      const found = await prometheus.query(withAllFilters(query.expr));
      return found.length > 0 && found;
    },
    { within: 60_000, every: 200 },
  );
  assert.deepEqual([slowest?.metric, others], [{ sharing: 'redis' }, []]);
  assert.ok(slowest && slowest.value > 0.002 && slowest.value <= 0.003, `${slowest?.value} s`);
});
