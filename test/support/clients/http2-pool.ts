/** Sends requests through a pool of HTTP/2 connections, without a gateway. */
import type { TestContext } from 'node:test';
import { NOOP_UPSTREAM_HANDLER } from '../../../src/http/pooled-call.ts';
import type {
  UpstreamClient,
  UpstreamFailure,
  UpstreamRequest,
} from '../../../src/http/upstream-client.ts';
import { Http2Pool } from '../../../src/proxy/upstreams/http2-pool.ts';
import { UPSTREAM } from '../instances/proxy.ts';
import { poolDeps } from '../stand-ins/pool-deps.ts';
import { PATIENCE_MS } from '../time/patience.ts';

/** Returns a pool with one connection. Unlike a gateway, it shows failures that are retried. */
export function openPool(t: TestContext, origin: string): Http2Pool {
  const options = { ...UPSTREAM, origin, maxConnections: 1, connectTimeoutMs: PATIENCE_MS };
  const pool = new Http2Pool(
    { ...options, maxAgeMs: () => 60_000, addresses: () => 1 },
    poolDeps(),
  );
  t.after(() => pool.close());
  return pool;
}

/** Sends a GET with `bytes` of padding. Resolves with `served`, or with its failure. */
export function sendPadded(pool: UpstreamClient, bytes: number): Promise<string> {
  const request: UpstreamRequest = {
    method: 'GET',
    target: '/',
    host: 'h',
    fields: ['x-pad', 'x'.repeat(bytes)],
    upgrade: undefined,
    body: undefined,
    streaming: false,
    length: undefined,
    awaitsTrailers: false,
    fresh: false,
    session: undefined,
  };
  return new Promise((resolve) => {
    const onEnd = (): void => resolve('served');
    const onFailure = ({ kind, cause }: UpstreamFailure): void => resolve(`${kind}: ${cause}`);
    pool.dispatch(request, { ...NOOP_UPSTREAM_HANDLER, onEnd, onFailure }, 'client');
  });
}
