/**
 * Whatever outlives a request must not keep its header in memory. In V8, a substring refers to the
 * whole string, so a stored path of 20 characters can retain 15 kB.
 *
 * The reader of the log, the trace collector and Redis are stalled, so that lines, spans and
 * charges pile up. The test compares what V8 retains after requests with small and with large
 * headers. If a feature stores another part of a request, add it to `configOf` or to `KINDS`.
 *
 * A feature must copy the part that it stores, with `detached`.
 */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { closeSync, constants, openSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { it } from 'node:test';
import type { RequestOptions } from '../support/clients/http.ts';
import { request } from '../support/clients/http.ts';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { MAIN_FILE, startAsChildProcess } from '../support/instances/gateway-process.ts';
import { metric } from '../support/instances/metrics.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startRawUpstream } from '../support/stand-ins/raw-upstream.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

const SMALL_PADDING = 'x'.repeat(20);
const LARGE_PADDING = 'x'.repeat(15_000);
/** Each measurement is the mean of this many requests. */
const REQUESTS = 50;
/** The latest lines are strings until they fill a batch. This many lines displace them. */
const LINES_PER_BATCH = 15;
/** This is less than half of a header, and allows for tables that grow in steps of 200 kB. */
const SLACK_BYTES = 7_000;
/**
 * The log writes half of this many denials immediately, and then holds the denials of known keys.
 * The second half must have room for all denials of `KINDS`.
 */
const LOGGED_DENIALS = 1_000;
const BLOCKED_ADDRESS = '203.100.113.100';

/** How a request differs from an allowed request that has its padding in a cookie. */
interface Changes extends Pick<RequestOptions, 'method' | 'path'> {
  readonly headers?: Readonly<Record<string, string>>;
}

interface Kind {
  readonly name: string;
  readonly status: number;
  /** `id` consists of 32 digits, and is different for each request. */
  readonly changes: (id: string, padding: string) => Changes;
}

const ALLOWED: Kind = { name: 'an allowed request', status: 200, changes: () => ({}) };
const BLOCKED: Kind = {
  name: 'a blocked request',
  status: 403,
  changes: () => ({ headers: { 'x-forwarded-for': BLOCKED_ADDRESS } }),
};

const KINDS: readonly Kind[] = [
  ALLOWED,
  BLOCKED,
  { name: 'a denied request', status: 429, changes: (id) => ({ path: `/scarce/${id}` }) },
  {
    name: 'a denied request with a long path and an unknown method',
    status: 429,
    changes: (id, padding) => ({
      method: 'VERSION-CONTROL',
      path: `/scarce/${id}${padding}`,
      headers: { cookie: '' },
    }),
  },
  { name: 'a request without a route', status: 404, changes: (id) => ({ path: `/none/${id}` }) },
  { name: 'an invalid path', status: 400, changes: (id) => ({ path: `/api/${id}/%00` }) },
  { name: 'an invalid header', status: 400, changes: () => ({ headers: { 'a b': 'c' } }) },
  {
    name: 'an ambiguous key',
    status: 400,
    changes: (id) => ({ headers: { 'X-API-KEY': id, 'x-forwarded-for': '198.100.100.100' } }),
  },
  {
    name: 'a long key',
    status: 200,
    changes: (id, padding) => ({ headers: { cookie: '', 'x-api-key': id + padding } }),
  },
  {
    name: 'a traceparent of a later version',
    status: 200,
    changes: (id, padding) => ({
      headers: { cookie: '', traceparent: `01-${id}-00f067aa0ba902b7-01-${padding}` },
    }),
  },
];

it('a finished request retains no more memory if its header is large', async (t) => {
  const gateway = await startWithStalledNeighbors(t);
  await request({ port: gateway.port, path: '/scarce/quota' });
  // These requests also fill the pipe of the log.
  await send(gateway, BLOCKED, SMALL_PADDING, LOGGED_DENIALS / 2);

  const excesses: string[] = [];
  for (const kind of KINDS) {
    // The first request compiles code, which stays in memory.
    await send(gateway, kind, LARGE_PADDING, 1);
    const before = await retainedBytes(gateway);
    await send(gateway, kind, SMALL_PADDING, REQUESTS);
    const between = await retainedBytes(gateway);
    await send(gateway, kind, LARGE_PADDING, REQUESTS);
    const after = await retainedBytes(gateway);

    const small = Math.round((between - before) / REQUESTS);
    const large = Math.round((after - between) / REQUESTS);
    const result = `${kind.name} retains ${small} bytes, and ${large} with a large header`;
    t.diagnostic(result);
    if (large > small + SLACK_BYTES) excesses.push(result);
  }
  assert.deepEqual(excesses, []);

  // A full buffer retains nothing more, and would let the test pass.
  const dropped = /^sluice_(log_lines_dropped_total|trace_spans_total\{result="dropped")/;
  assert.equal(await metric(gateway.adminUrl, dropped), 0);
});

function configOf(upstreamUrl: string, redisUrl: string, collectorUrl: string): object {
  const rate = '1000000/1h';
  const limits = {
    key: { key: 'header:x-api-key', rate },
    address: { key: 'ip', rate },
    parts: {
      key: ['host', 'method', 'path', 'query:user', 'cookie:session|ip'],
      rate,
      showKey: 'query:user',
    },
  };
  return {
    workers: 1,
    trustedProxies: ['127.0.0.1'],
    requestIdHeader: 'x-request-id',
    customers: 'header:x-api-key',
    log: { denials: LOGGED_DENIALS },
    redis: { url: redisUrl },
    tracing: { endpoint: collectorUrl, timeout: '1m', maxSpans: 100_000 },
    upstreams: { app: { servers: [upstreamUrl] } },
    routes: [
      { match: { path: '/api/*' }, upstream: 'app', limits: Object.keys(limits) },
      { match: { path: '/scarce/*' }, upstream: 'app', limits: ['scarce'] },
    ],
    limits: { ...limits, scarce: { key: 'global', rate: '1/1h', sharing: 'local' } },
  };
}

async function startWithStalledNeighbors(t: TestContext): Promise<Gateway> {
  const directory = temporaryFolder('finished');
  const pipe = join(directory, 'log');
  execFileSync('mkfifo', [pipe]);
  const stalledReader = openSync(pipe, constants.O_RDWR);
  t.after(() => closeSync(stalledReader));

  const redis = await startRedis();
  t.after(() => redis.stop());
  const collector = await startRawUpstream((socket) => socket.resume());
  t.after(() => collector.close());
  const upstream = await startUpstream();
  t.after(() => upstream[Symbol.asyncDispose]());

  const writingToPipe = ['/bin/sh', '-c', 'exec "$@" > "$0"', pipe];
  // Machine code that comes and goes would be mistaken for the memory of requests.
  const flags = ['--max-opt=0', '--no-flush-bytecode', '--expose-gc'];
  const probe = import.meta.resolve('./finished-requests-probe.ts');
  const gateway = await startAsChildProcess({
    program: [...writingToPipe, process.execPath, ...flags, '--import', probe, MAIN_FILE],
    config: configOf(upstream.url, redis.url, collector.url),
  });
  t.after(() => gateway.kill9());

  await eventually('the address is blocked', async () => {
    const reply = await request({
      port: gateway.adminPort,
      method: 'PUT',
      path: `/v1/blocked/${BLOCKED_ADDRESS}`,
      headers: { 'content-type': 'application/json' },
      body: '{}',
    });
    assert.ok(reply.status < 300, reply.text());
    return true;
  });
  redis.freeze();
  return gateway;
}

let sentRequests = 0;

/** Sends distinct requests. The values are long, because V8 copies short substrings. */
async function send({ port }: Gateway, kind: Kind, padding: string, count: number): Promise<void> {
  for (let i = 0; i < count; i++) {
    const number = ++sentRequests;
    const id = String(number).padStart(32, '0');
    const changes = kind.changes(id, padding);
    const headers = {
      host: `${id}.example`,
      'user-agent': `agent-${id}`,
      'x-api-key': id,
      'x-request-id': id,
      'x-forwarded-for': `198.101.${100 + Math.floor(number / 100)}.${100 + (number % 100)}`,
      traceparent: `00-${id}-00f067aa0ba902b7-01`,
      tracestate: `vendor=${id}`,
      cookie: `session=${id}; padding=${padding}`,
      ...changes.headers,
    };
    const reply = await request({ port, path: `/api/${id}?user=${id}`, ...changes, headers });
    assert.equal(reply.status, kind.status, `${kind.name}: ${reply.text()}`);
  }
}

async function retainedBytes(gateway: Gateway): Promise<number> {
  await send(gateway, ALLOWED, SMALL_PADDING, LINES_PER_BATCH);

  const readings = (): string[] => gateway.stderr().match(/(?<=^retained )\d+\n/gm) ?? [];
  const { length } = readings();
  gateway.signal('SIGALRM');
  return Number(await eventually('a reading', () => readings()[length], { every: 5 }));
}
