/** The scenarios: proxies and load. */

import type { RequestShape } from '../../test/support/inputs/request-shapes.ts';
import {
  API_REQUEST,
  BROWSER_REQUEST,
  FORWARDED_BROWSER_REQUEST,
  UPLOAD_REQUEST,
} from '../../test/support/inputs/request-shapes.ts';
import { findServer } from '../../test/support/servers/servers.ts';
import type { Setting, StartProxy } from './contestant.ts';
import { startCaddy } from './contestants/caddy.ts';
import { startEnvoy } from './contestants/envoy.ts';
import { startForwardAuth } from './contestants/forward-auth.ts';
import { startHaproxy } from './contestants/haproxy.ts';
import { startHttpProxy } from './contestants/http-proxy.ts';
import { startSluiceInMesh } from './contestants/in-mesh.ts';
import { startNginx } from './contestants/nginx.ts';
import { onCluster } from './contestants/on-cluster.ts';
import { startSluice } from './contestants/sluice.ts';
import { startTraefik } from './contestants/traefik.ts';
import { startSluiceWithCustomers, startSluiceWithTeams } from './contestants/with-customers.ts';

/** A kind of traffic, and the proxies that are compared under it. */
export interface Scenario
  extends Partial<Pick<Setting, 'counters' | 'http2' | 'tls' | 'accessLog'>> {
  readonly id: string;
  readonly title: string;
  /** By name. The others are compared with the first one. */
  readonly proxies: Readonly<Record<string, StartProxy>>;
  /** Default 64. With HTTP/2, each has ten concurrent streams. */
  readonly connections?: number;
  /** The connections that keep the proxy busy during the warm-up. Default: `connections`. */
  readonly warmUpConnections?: number;
  /** Requests per second, at random times. Default: as many as the proxy can serve. */
  readonly rate?: number;
  /** Responses have 64 KiB instead of 20 bytes. */
  readonly large?: boolean;
  /** The method, header and body, only over HTTP/1.1. Default: a tiny request. */
  readonly request?: RequestShape;
  /**
   * Which requests are denied. With `most`, ten clients reach their limit during the warm-up, and
   * then send 90% of the requests. With `all`, one client floods a low limit.
   */
  readonly throttled?: 'most' | 'all';
  /** The metrics of Sluice are scraped after each measurement, for the time of its decisions. */
  readonly readsDecisionTime?: boolean;
}

function logging(start: StartProxy): StartProxy {
  return (setting) => start({ ...setting, accessLog: true });
}

/** nginx has no counterpart, so this setting gets a row of its own. */
const startSluiceWithHttp2Upstream: StartProxy = (setting) =>
  startSluice({ ...setting, upstreamHttp2: true });

/** No client reaches the added rates. Sluice would reject a rate that can never deny first. */
const startSluiceWithThreeRates: StartProxy = (setting) =>
  startSluice({ ...setting, moreRates: ['1000000/1s', '30000000/1m'] });

const hasTraefik = findServer('traefik') !== undefined;

/**
 * The proxies that are compared at both loads. They have one rate and one Redis, unless their name
 * says otherwise. Traefik takes part only if it is installed.
 */
const AT_BOTH_LOADS: Scenario['proxies'] = {
  'nginx + Lua': startNginx,
  Sluice: startSluice,
  ...(hasTraefik ? { Traefik: startTraefik } : {}),
  'Envoy + ratelimit': startEnvoy,
  'Sluice, Cluster': onCluster(startSluice),
  ...(hasTraefik ? { 'Traefik, Cluster': onCluster(startTraefik) } : {}),
  'Sluice, Cluster, 3 rates': onCluster(startSluiceWithThreeRates),
};

/** The load of a proxy that is far from its capacity, with requests that arrive one by one. */
const ORDINARY_LOAD = {
  request: FORWARDED_BROWSER_REQUEST,
  rate: 1_000,
  // With more connections, requests arrive together, and the code for batches is optimized.
  warmUpConnections: 2,
};

/** The scenario of `--latency`. It has a table of its own, so it is not among `SCENARIOS`. */
export const LATENCY_SCENARIO: Scenario = {
  id: 'latency',
  title: "Added latency, browser's header, 1,000 requests/s",
  counters: 'redis',
  ...ORDINARY_LOAD,
  readsDecisionTime: true,
  proxies: {
    // All proxies share the upstream, so it must keep running.
    'no proxy': async ({ upstream }) => ({ ...upstream, stop: () => Promise.resolve() }),
    'nginx + Lua, one Redis': startNginx,
    'Sluice, in memory': (setting) => startSluice({ ...setting, counters: 'local' }),
    'Sluice, one Redis': startSluice,
    'Sluice, Redis Cluster': onCluster(startSluice),
    'Sluice, mesh': startSluiceInMesh,
  },
};

export const SCENARIOS: readonly Scenario[] = [
  {
    id: 'redis',
    title: 'Limit in Redis, tiny request',
    counters: 'redis',
    proxies: {
      'nginx + Lua': startNginx,
      Sluice: startSluice,
      'Envoy + ratelimit': startEnvoy,
      'fastify + http-proxy': startHttpProxy,
    },
  },
  {
    id: 'redis-browser',
    title: "Limit in Redis, browser's header",
    counters: 'redis',
    request: FORWARDED_BROWSER_REQUEST,
    proxies: AT_BOTH_LOADS,
  },
  {
    id: 'redis-ordinary',
    title: "Limit in Redis, browser's header, 1,000 requests/s",
    counters: 'redis',
    ...ORDINARY_LOAD,
    proxies: AT_BOTH_LOADS,
  },
  {
    id: 'redis-api',
    title: 'Limit in Redis, API call with 1 kB of JSON',
    counters: 'redis',
    request: API_REQUEST,
    proxies: { 'nginx + Lua': startNginx, Sluice: startSluice },
  },
  {
    id: 'customers',
    title: 'Limit in Redis, API call of a customer',
    counters: 'redis',
    request: API_REQUEST,
    proxies: {
      Sluice: startSluiceWithCustomers,
      'Sluice, team and 3 placeholders': startSluiceWithTeams,
    },
  },
  {
    id: 'redis-log',
    title: "Limit in Redis, browser's header, access log",
    counters: 'redis',
    request: BROWSER_REQUEST,
    accessLog: true,
    proxies: { 'nginx + Lua': startNginx, Sluice: startSluice },
  },
  {
    id: 'redis-http2',
    title: 'Limit in Redis, HTTP/2',
    counters: 'redis',
    http2: true,
    connections: 10,
    proxies: {
      'nginx + Lua': startNginx,
      Sluice: startSluice,
      'Sluice, HTTP/2 upstream': startSluiceWithHttp2Upstream,
      'Envoy + ratelimit': startEnvoy,
    },
  },
  {
    id: 'redis-throttled',
    title: 'Limit in Redis, 90% throttled',
    counters: 'redis',
    throttled: 'most',
    proxies: { 'nginx + Lua': startNginx, Sluice: startSluice, 'Envoy + ratelimit': startEnvoy },
  },
  {
    id: 'redis-1000',
    title: 'Limit in Redis, 1,000 connections, 5,000 requests/s',
    counters: 'redis',
    connections: 1_000,
    rate: 5_000,
    proxies: { 'nginx + Lua': startNginx, Sluice: startSluice },
  },
  {
    id: 'local',
    title: 'Limit in memory',
    counters: 'local',
    proxies: {
      'nginx limit_req': startNginx,
      Sluice: startSluice,
      'HAProxy stick table': startHaproxy,
    },
  },
  {
    id: 'denials',
    title: 'Denials by a limit in memory',
    counters: 'local',
    throttled: 'all',
    proxies: { 'nginx limit_req': startNginx, Sluice: startSluice },
  },
  {
    id: 'forward-auth',
    title: 'Limit in memory, forward auth',
    counters: 'local',
    proxies: {
      'nginx limit_req': startNginx,
      'nginx + Sluice': startForwardAuth(true),
      'Sluice in it': startForwardAuth(false),
    },
  },
  {
    id: 'plain',
    title: 'No limit',
    proxies: {
      nginx: startNginx,
      Sluice: startSluice,
      HAProxy: startHaproxy,
      Envoy: startEnvoy,
      Caddy: startCaddy,
    },
  },
  {
    id: 'log',
    title: 'No limit, access log',
    proxies: {
      nginx: startNginx,
      'nginx with log': logging(startNginx),
      Sluice: startSluice,
      'Sluice with log': logging(startSluice),
    },
  },
  {
    id: 'http2',
    title: 'No limit, HTTP/2',
    http2: true,
    connections: 10,
    proxies: {
      nginx: startNginx,
      Sluice: startSluice,
      'Sluice, HTTP/2 upstream': startSluiceWithHttp2Upstream,
    },
  },
  {
    id: 'https',
    title: 'No limit, HTTP/1.1 with TLS',
    tls: true,
    proxies: { nginx: startNginx, Sluice: startSluice },
  },
  {
    id: 'tls',
    title: 'No limit, HTTP/2 with TLS',
    http2: true,
    tls: true,
    connections: 10,
    proxies: {
      nginx: startNginx,
      Sluice: startSluice,
      'Sluice, HTTP/2 upstream': startSluiceWithHttp2Upstream,
    },
  },
  {
    id: 'large',
    title: 'No limit, 64 KiB responses',
    large: true,
    proxies: { nginx: startNginx, Sluice: startSluice },
  },
  {
    id: 'upload',
    title: 'No limit, requests of 60 KB',
    request: UPLOAD_REQUEST,
    proxies: { nginx: startNginx, Sluice: startSluice },
  },
];
