/**
 * Node.js tries the addresses of a name one after the other, and by default abandons each but the
 * last after 250 ms. These tests make a connection slow by blocking the event loop, after which
 * Node.js runs its timer before it learns that the server has accepted.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http2';
import type { LookupFunction } from 'node:net';
import {
  getDefaultAutoSelectFamilyAttemptTimeout,
  setDefaultAutoSelectFamilyAttemptTimeout,
} from 'node:net';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { answerLookup } from '../../../src/base/network/answer-lookup.ts';
import type { UpstreamClientOptions } from '../../../src/http/upstream-client.ts';
import { openSocket, originOf } from '../../../src/http/upstream-socket.ts';
import { ConnectionPool } from '../../../src/proxy/upstreams/connection-pool.ts';
import { Http2Pool } from '../../../src/proxy/upstreams/http2-pool.ts';
import { sendPadded } from '../../support/clients/http2-pool.ts';
import { UPSTREAM } from '../../support/instances/proxy.ts';
import { poolDeps } from '../../support/stand-ins/pool-deps.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

const CONNECT_MS = 400;
/** The servers listen only on the first address. */
const ADDRESSES = [
  { address: '127.0.0.1', family: 4 },
  { address: '::1', family: 6 },
];
const CHECK = { path: '/', host: undefined, intervalMs: 10_000, timeoutMs: PATIENCE_MS };

const ignore = (): void => {};
const DEPS = poolDeps();

/** Answers, and then blocks the event loop while Node.js connects to the first address. */
const lookUpAndBlock: LookupFunction = (_host, options, callback) => {
  // After this phase of the event loop, timers run before sockets are read.
  setImmediate(() => {
    answerLookup(ADDRESSES, options, callback);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, CONNECT_MS);
  });
};

function slowServerAt(origin: string): UpstreamClientOptions {
  return {
    ...UPSTREAM,
    origin: origin.replace('127.0.0.1', 'both.test'),
    address: { name: '127.0.0.1', port: undefined, lookup: lookUpAndBlock },
    addresses: () => 1,
    maxAgeMs: () => 60_000,
  };
}

/** Connects to a slow server, and returns what Node.js has done with the first attempt. */
async function firstAttempt(t: TestContext, changes: Partial<UpstreamClientOptions>) {
  const upstream = await startUpstream(echo);
  t.after(() => upstream.close());
  const origin = originOf({ ...slowServerAt(upstream.url), ...changes });
  const socket = openSocket({ ...origin, timeoutMs: PATIENCE_MS }, {}, DEPS, ignore, ignore);
  t.after(() => socket.destroy());
  return Promise.race([
    once(socket, 'connect').then(() => 'kept'),
    once(socket, 'connectionAttemptTimeout').then(() => 'abandoned'),
  ]);
}

test('a slow server is reached although its name also has an IPv6 address', async (t) => {
  await using upstream = await startUpstream(echo);
  const pool = new ConnectionPool(slowServerAt(upstream.url), DEPS);
  t.after(() => pool.close());

  assert.equal(await sendPadded(pool, 1), 'served');
});

test('such a server is also reached over HTTP/2', async (t) => {
  const server = createServer((_request, response) => response.end());
  await using upstream = await startRawUpstream((socket) => server.emit('connection', socket));
  const pool = new Http2Pool(slowServerAt(upstream.url), DEPS);
  t.after(() => pool.close());

  assert.equal(await sendPadded(pool, 1), 'served');
});

test('an address gets only half of connectTimeout, even with a longer health check', async (t) => {
  // Half of an odd timeout is a fraction, which Node.js would reject.
  const connectTimeoutMs = 601;

  assert.equal(await firstAttempt(t, { connectTimeoutMs }), 'abandoned');
  assert.equal(await firstAttempt(t, { connectTimeoutMs, healthCheck: CHECK }), 'abandoned');
});

test('an address gets half of the timeout of a health check, if that is shorter', async (t) => {
  assert.equal(await firstAttempt(t, { healthCheck: CHECK }), 'kept');
  assert.equal(await firstAttempt(t, { healthCheck: { ...CHECK, timeoutMs: 600 } }), 'abandoned');
});

test('an address never gets less time than the default of the process', async (t) => {
  const original = getDefaultAutoSelectFamilyAttemptTimeout();
  setDefaultAutoSelectFamilyAttemptTimeout(PATIENCE_MS);
  t.after(() => setDefaultAutoSelectFamilyAttemptTimeout(original));

  assert.equal(await firstAttempt(t, { connectTimeoutMs: 100 }), 'kept');
});
