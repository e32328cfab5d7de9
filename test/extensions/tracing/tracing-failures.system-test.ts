/**
 * Failures of the trace collector do not affect requests. Without tracing, no tracing library is
 * loaded.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { FROM_SOURCES, startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { metric } from '../../support/instances/metrics.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startCollector } from '../../support/stand-ins/otlp-collector.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const PARENT = '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01';

function config(upstream: Upstream, tracing?: object): object {
  return {
    listen: '127.0.0.1:0',
    admin: { listen: '127.0.0.1:0' },
    ...(tracing === undefined ? {} : { tracing }),
    upstreams: { app: { servers: [upstream.url] } },
    routes: [{ upstream: 'app' }],
  };
}

/** Prints to stderr which OpenTelemetry modules a process loads. */
const WATCH_LOADING = `--import=data:text/javascript,${[
  "import{registerHooks}from'node:module'",
  "registerHooks({resolve(s,c,n){if(s.includes('otlp'))" +
    "process.stderr.write('loaded\\n');return(n)(s,c)}})",
].join(';')}`;

async function serve(port: number, count: number): Promise<void> {
  for (let i = 0; i < count; i++) assert.equal((await request({ port })).status, 200);
}

describe('tracing failures', () => {
  it('with the collector down, requests are served; only later spans are exported', async () => {
    await using upstream = await startUpstream();
    const port = await freePort();
    const tracing = { endpoint: `http://127.0.0.1:${port}`, timeout: '1s' };
    await using gateway = await startInProcess(config(upstream, tracing));
    await serve(gateway.port, 3);
    const failed = (): Promise<number> =>
      metric(gateway.adminUrl, /^sluice_trace_spans_total\{result="failed"\}/);
    await eventually('the spans are counted as failed', async () => (await failed()) === 6);
    await eventually('one message is logged', () =>
      gateway.stdout().includes('tracing: export failed, spans are lost'),
    );
    await using collector = await startCollector({ port });
    await serve(gateway.port, 1);
    await eventually('spans arrive', () => collector.spans.length === 2);
    const exported = (): Promise<number> =>
      metric(gateway.adminUrl, /^sluice_trace_spans_total\{result="exported"\}/);
    await eventually('they are counted', async () => (await exported()) === 2);
    await gateway.stop();
  });

  it('the error message of a collector that rejects spans is logged', async () => {
    await using upstream = await startUpstream();
    await using collector = await startCollector({
      respond: (response) => response.writeHead(401).end(),
    });
    await using gateway = await startInProcess(config(upstream, { endpoint: collector.url }));
    await serve(gateway.port, 1);
    await eventually('the log has the reason', () =>
      gateway.stdout().includes('"reason":"HTTP 401 Unauthorized"'),
    );
    assert.equal(await metric(gateway.adminUrl, /^sluice_trace_spans_total\{result="failed"\}/), 2);
  });

  it('a hanging collector: excess spans are dropped and counted; shutdown is prompt', async () => {
    await using upstream = await startUpstream();
    await using collector = await startCollector({ respond: () => {} });
    const tracing = { endpoint: collector.url, maxSpans: 10, timeout: '60s' };
    await using gateway = await startInProcess(config(upstream, tracing));
    await serve(gateway.port, 1);
    await eventually('a batch is sent', () => collector.exports() === 1);
    await serve(gateway.port, 8);
    // Each request has two spans: two are being sent, eight wait, and eight are dropped.
    assert.equal(
      await metric(gateway.adminUrl, /^sluice_trace_spans_total\{result="dropped"\}/),
      8,
    );
    assert.equal(
      await metric(gateway.adminUrl, /^sluice_trace_spans_total\{result="(exported|failed)"\}/),
      0,
    );
    await gateway.stop();
    assert.match(
      gateway.stdout(),
      /"spans":10,"msg":"tracing: collector too slow, the last spans are lost"/,
    );
  });

  it('a Redis that hangs has a span with an error, and the fallback is recorded', async () => {
    await using upstream = await startUpstream();
    await using collector = await startCollector();
    await using redis = await startRedis();
    await using gateway = await startInProcess({
      ...config(upstream, { endpoint: collector.url }),
      redis: { url: redis.url, timeout: '1s' },
      routes: [{ upstream: 'app', limits: ['shared'] }],
      limits: { shared: { key: 'ip', rate: '100/1h', onFailure: 'local' } },
    });
    await serve(gateway.port, 1);
    redis.freeze();
    await serve(gateway.port, 1);
    redis.thaw();
    const named = (name: string) => collector.spans.filter((span) => span.name === name);
    await eventually('both requests are exported', () => named('sluice.ask redis').length === 2);
    const [well, late] = named('sluice.ask redis');
    assert.deepEqual([well?.failed, late?.failed], [false, true]);
    assert.equal(late?.attributes['error.type'], 'SLUICE_STORE_TIMEOUT');
    const [first, second] = named('sluice.decide');
    assert.equal(first?.attributes['sluice.fallbacks'], undefined);
    assert.deepEqual(second?.attributes['sluice.fallbacks'], ['shared=local']);
    assert.equal(second?.attributes['sluice.result'], 'allowed');
    assert.equal(late?.parentId, second?.spanId);
  });

  it('the CA in OTEL_EXPORTER_OTLP_CERTIFICATE verifies the collector', async () => {
    const certificates = await createCertificates();
    const exports: (string | undefined)[] = [];
    const files = { key: readFileSync(certificates.key), cert: readFileSync(certificates.cert) };
    const collector = createServer(files, (message, response) => {
      exports.push(
        message.url,
        String(message.headers['x-team']),
        message.headers['content-encoding'],
      );
      message.resume().on('end', () => response.end());
    });
    try {
      collector.listen(0, '127.0.0.1');
      await once(collector, 'listening');
      const endpoint = `https://127.0.0.1:${(collector.address() as AddressInfo).port}/otlp/`;
      await using upstream = await startUpstream();
      const settings = config(upstream, { endpoint, timeout: '500ms' });
      await using distrusting = await startInProcess(settings);
      const env = {
        OTEL_EXPORTER_OTLP_CERTIFICATE: certificates.ca,
        OTEL_EXPORTER_OTLP_HEADERS: 'x-team=shop',
        OTEL_EXPORTER_OTLP_COMPRESSION: 'gzip',
      };
      await using trusting = await startAsChildProcess({ config: settings, env });
      await serve(distrusting.port, 1);
      await eventually('the certificate is rejected', () =>
        /"reason":"[^"]*certificate/.test(distrusting.stdout()),
      );
      assert.deepEqual(exports, []);
      await serve(trusting.port, 1);
      assert.equal(await trusting.stop(), 0);
      assert.deepEqual(exports, ['/otlp/v1/traces', 'shop', 'gzip']);
    } finally {
      collector.close();
      certificates.remove();
    }
  });

  it('remaining spans are exported at shutdown', async () => {
    await using upstream = await startUpstream();
    await using collector = await startCollector();
    await using gateway = await startInProcess(config(upstream, { endpoint: collector.url }));
    await serve(gateway.port, 200);
    await gateway.stop();
    assert.equal(collector.spans.length, 400);
  });

  it('without tracing, a trace context is forwarded unchanged, and no library loads', async () => {
    const seen: unknown[] = [];
    await using upstream = await startUpstream((message, response) => {
      seen.push(message.headers['traceparent'], message.headers['tracestate']);
      response.end();
    });
    const watched = { env: { NODE_OPTIONS: WATCH_LOADING }, program: FROM_SOURCES };
    await using gateway = await startAsChildProcess({ config: config(upstream), ...watched });
    await request({ port: gateway.port, headers: { traceparent: PARENT, tracestate: 'a=1, b=2' } });
    assert.deepEqual(seen, [PARENT, 'a=1, b=2']);
    assert.doesNotMatch(gateway.stderr(), /loaded/);
    assert.doesNotMatch(gateway.stdout(), /trace_id/);
    await using collector = await startCollector();
    await using tracing = await startAsChildProcess({
      config: config(upstream, { endpoint: collector.url }),
      ...watched,
    });
    assert.match(tracing.stderr(), /loaded/, 'modules are not detected');
  });
});
