/** What operators see of waiting requests, with a real gateway, Redis, collector and browser. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { openPage, startBrowser, textOf } from '../../support/clients/browser.ts';
import { formatRequest, HttpConnection, request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import type { Gateway } from '../../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { metric } from '../../support/instances/metrics.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startCollector } from '../../support/stand-ins/otlp-collector.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

type Instance = RunningApp | Gateway;

/** Waits until the samples of a metric that start with `series` have this sum. */
async function reaches({ adminUrl }: Instance, series: string, sum: number): Promise<void> {
  const pattern = new RegExp(`^${series}`);
  await eventually(`${series} is ${sum}`, async () => (await metric(adminUrl, pattern)) === sum);
}

function loggedRequest(gateway: Instance, path: string) {
  const find = () =>
    gateway
      .stdout()
      .split('\n')
      .find((line) => line.includes(`"path":"${path}"`) && line.endsWith('}'));
  return eventually(`${path} is logged`, find).then((line) => JSON.parse(line));
}

describe('waiting requests', () => {
  for (const workers of [1, 2]) {
    it(`are visible, and counted once, with ${workers} worker(s)`, async () => {
      const release = Promise.withResolvers<void>();
      await using redis = await startRedis();
      await using collector = await startCollector();
      await using upstream = await startUpstream(async (message, response) => {
        if (message.url === '/holds') await release.promise;
        response.end('ok');
      });
      const config = {
        workers,
        redis: { url: redis.url, timeout: PATIENCE },
        tracing: { endpoint: collector.url, sample: 1 },
        upstreams: { app: { servers: [upstream.url] } },
        routes: [{ upstream: 'app', limits: ['app'] }],
        limits: { app: { key: 'ip', algorithm: 'concurrency', max: 1, wait: '60s' } },
      };
      await using gateway = await (workers === 1
        ? startInProcess(config)
        : startAsChildProcess({ config }));
      const send = (path: string) => fetch(gateway.url + path).then((reply) => reply.text());

      const holds = send('/holds');
      await reaches(gateway, 'sluice_decisions_total', 1);
      const waits = send('/waits');
      const leaving = await HttpConnection.open(gateway.port);
      leaving.write(formatRequest({ port: gateway.port, path: '/leaves' }));
      await reaches(gateway, 'sluice_queue_length{limit="app"}', 2);

      // The head of the queue asks again and again.
      const checks = () => metric(gateway.adminUrl, /^sluice_store_batch_checks_sum/);
      const checksBefore = await checks();
      await eventually('more checks', async () => (await checks()) > checksBefore + 5);
      await leaving[Symbol.asyncDispose]();
      await reaches(gateway, 'sluice_queue_length{limit="app"}', 1);
      release.resolve();
      assert.deepEqual(await Promise.all([holds, waits]), ['ok', 'ok']);

      await reaches(gateway, 'sluice_requests_total', 3);
      await reaches(gateway, 'sluice_queue_length', 0);
      await reaches(gateway, 'sluice_queue_wait_seconds_count{limit="app",outcome="allowed"}', 1);
      await reaches(gateway, 'sluice_queue_wait_seconds_count{limit="app",outcome="aborted"}', 1);
      for (const series of [
        'decisions_total',
        'decision_duration_seconds_count',
        'limit_used_ratio_count',
      ]) {
        assert.equal(await metric(gateway.adminUrl, new RegExp(`^sluice_${series}`)), 2, series);
      }
      const top = await eventually('the busiest keys', async () => {
        const reply = await request({ port: gateway.adminPort, path: '/v1/top?limit=app' });
        const { requested, denied } = JSON.parse(reply.text());
        return requested[0]?.count >= 2 && { count: requested[0].count, denied };
      });
      assert.deepEqual(top, { count: 2, denied: [] });

      assert.equal((await loggedRequest(gateway, '/holds')).waitedMs, undefined);
      assert.ok((await loggedRequest(gateway, '/leaves')).waitedMs > 0);
      const line = await loggedRequest(gateway, '/waits');
      const roundingMs = 0.01;
      assert.ok(line.waitedMs > 0);
      assert.ok(line.waitedMs + line.decisionMs + line.upstreamMs <= line.durationMs + roundingMs);

      const spans = await eventually('the spans', () => {
        const found = collector.spans.filter(({ traceId }) => traceId === line.trace_id);
        return found.some(({ name, kind }) => name === 'GET' && kind === 'client') && found;
      });
      const [server, wait, decide, ask] = spans;
      assert.deepEqual(
        spans.map(({ name }) => name),
        ['GET', 'sluice.wait', 'sluice.decide', 'sluice.ask redis', 'GET'],
      );
      assert.ok(server && wait && decide && ask);
      assert.ok(Math.abs(Number(server.attributes['sluice.waited_ms']) - line.waitedMs) < 1);
      assert.ok(Math.abs(wait.end - wait.start - line.waitedMs) < 2);
      assert.ok(wait.end <= decide.start && decide.start <= ask.start);
    });
  }

  it('are on the dashboard', async () => {
    await using browser = await startBrowser();
    await using gateway = await startInProcess({
      routes: [{ respond: { status: 200 }, limits: ['provider'] }],
      limits: { provider: { key: 'ip', algorithm: 'token-bucket', rate: '1/10m', wait: '1h' } },
    });
    await request({ port: gateway.port });
    await using waiting = await HttpConnection.open(gateway.port);
    waiting.write(formatRequest({ port: gateway.port }));
    await using opened = await openPage(browser, `${gateway.adminUrl}/#/limits`);

    const shows = (row: RegExp) =>
      eventually(String(row), async () => row.test(await textOf(opened.page, '#queue-rows')));
    await shows(/^provider 1 – –$/);
    await waiting[Symbol.asyncDispose]();
    await shows(/^provider 0 [\d.]+ m?s [\d.]+ m?s$/);
    assert.deepEqual(opened.errors, []);
  });
});
