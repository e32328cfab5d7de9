import type { RequestEvent } from '../../../src/base/vocabulary/telemetry.ts';

/** A successful request, with the given changes. */
export function requestEvent(changes: Partial<RequestEvent> = {}): RequestEvent {
  return {
    route: 'orders',
    outcome: 'allowed',
    status: 200,
    method: 'GET',
    path: '/v1/orders',
    clientIp: '192.0.2.7',
    violated: [],
    upstream: 'shop',
    durationMs: 12.5,
    decisionMs: 0.25,
    upstreamMs: 11.125,
    bytesIn: 0,
    bytesOut: 512,
    error: undefined,
    upstreamError: undefined,
    traceId: undefined,
    ...changes,
  };
}
