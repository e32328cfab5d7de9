/** What Sluice records about each request. */
import { request } from '../../../../test/support/clients/http.ts';
import type { Gateway } from '../../../../test/support/instances/gateway-process.ts';
import { startCollector } from '../../../../test/support/stand-ins/otlp-collector.ts';
import { eventually } from '../../../../test/support/time/eventually.ts';
import { sampleRequests } from '../gateway.ts';
import { AMPLE_RATE, DISTINCT_REQUESTS, drawKey, drawWord, times } from '../inputs.ts';
import type { ProxyConfig } from '../proxy-row.ts';
import { besidePlainGet, startProxy } from '../proxy-row.ts';
import type { Context, Row, Sampler } from '../row.ts';

async function sampleRecording(
  context: Context,
  config: ProxyConfig,
  hasRecord: (gateway: Gateway) => boolean,
): Promise<Sampler> {
  const limits = { limit: { key: 'header:x-api-key', rate: AMPLE_RATE } };
  const gateway = await startProxy(context, { limits, ...config });
  await request({ port: gateway.port, path: '/first' });
  await eventually('the first request is recorded', () => hasRecord(gateway));

  const { random, size } = context;
  const requests = times(DISTINCT_REQUESTS, () => ({
    path: `/${drawWord(random, size - 1)}`,
    headers: { 'X-Api-Key': drawKey(random) },
  }));
  return sampleRequests(gateway, { requests, isLimited: true });
}

export const TELEMETRY_ROWS: readonly Row[] = [
  besidePlainGet({
    name: 'telemetry/access-log',
    size: 40,
    unit: 'bytes of path',
    prepareFeature(context) {
      const config = { log: { access: 1 }, requestIdHeader: 'x-request-id' };
      return sampleRecording(context, config, (gateway) => gateway.stdout().includes('/first'));
    },
  }),
  besidePlainGet({
    name: 'telemetry/tracing',
    size: 40,
    unit: 'bytes of path',
    async prepareFeature(context) {
      const collector = await startCollector({ respond: (response) => response.end() });
      context.cleanup.use(collector);
      // A span that is dropped would be cheaper.
      const tracing = { endpoint: collector.url, maxSpans: 100_000 };
      return sampleRecording(context, { tracing }, () => collector.exports() > 0);
    },
  }),
];
