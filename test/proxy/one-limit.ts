/** Configures an instance with one route and one limit, and reads its requests in flight. */
import type { RunningApp } from '../support/instances/app.ts';
import { metric } from '../support/instances/metrics.ts';
import type { Upstream } from '../support/stand-ins/upstream.ts';

export const QUOTA = 'https://iana.org/assignments/http-problem-types#quota-exceeded';

export function config(upstream: Upstream, rate: string, more: object = {}): object {
  return {
    listen: '127.0.0.1:0',
    admin: { listen: '127.0.0.1:0' },
    upstreams: { app: { servers: [upstream.url] } },
    routes: [{ match: { path: '/*' }, upstream: 'app', limits: ['l'] }],
    limits: { l: { key: 'header:x-api-key|ip', rate } },
    ...more,
  };
}

export const inFlight = (gateway: RunningApp): Promise<number> =>
  metric(gateway.adminUrl, /^sluice_requests_in_flight /);
