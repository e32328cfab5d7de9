import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import dns from 'node:dns';
import type { LookupFunction } from 'node:net';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { silentLogger } from '../../src/base/logger.ts';
import { answerLookup } from '../../src/base/network/answer-lookup.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { IssuerKeys } from '../../src/customers/issuer-keys.ts';
import { startIssuer } from '../support/stand-ins/issuer.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { VirtualClockForSockets } from '../support/time/virtual-clock-for-sockets.ts';

/** Downloads keys from a server with this response, and returns the reasons in the warnings. */
async function reasonsFor(
  t: TestContext,
  status: number,
  { location, body }: { location?: string; body?: string } = {},
): Promise<unknown[]> {
  const server = await startUpstream((_request, response) => {
    response.writeHead(status, location === undefined ? {} : { location }).end(body);
  });
  t.after(() => server.close());
  const reasons: unknown[] = [];
  const keys = new IssuerKeys(`${server.url}/jwks.json`, new VirtualClock(), {
    ...silentLogger,
    warn: (fields) => void reasons.push('reason' in fields && fields.reason),
  });
  t.after(() => keys.close());

  await keys.start();
  assert.equal(keys.isLoaded, false);
  return reasons;
}

test('a redirect of the jwks URL is logged with its status and its target', async (t) => {
  const location = 'https://a:secret@127.0.0.1:9/keys?session=secret';
  assert.deepEqual(await reasonsFor(t, 301, { location }), [
    'status 301, a redirect to https://***@127.0.0.1:9/keys?***; ' +
      'Sluice does not follow redirects, so set jwks to the final URL',
  ]);
});

test('any other failure of the jwks URL is logged with its status', async (t) => {
  assert.deepEqual(await reasonsFor(t, 404), ['status 404 instead of 200']);
  assert.deepEqual(await reasonsFor(t, 204, { location: '/keys' }), ['status 204 instead of 200']);
});

test('an issuer that takes 400 ms to accept is reached although it has a second address', async (t) => {
  await using issuer = await startIssuer();
  const addresses = [
    { address: '127.0.0.1', family: 4 },
    { address: '::1', family: 6 },
  ];
  // After the event loop was blocked, Node.js runs its timer before it learns of the connection.
  const lookUpAndBlock: LookupFunction = (_host, options, callback) => {
    setImmediate(() => {
      answerLookup(addresses, options, callback);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 400);
    });
  };
  t.mock.method(dns, 'lookup', lookUpAndBlock);
  const url = issuer.jwt.jwks.replace('127.0.0.1', 'localhost');
  const keys = new IssuerKeys(url, new VirtualClock(), silentLogger);

  await keys.start();
  assert.equal(keys.failure, undefined);
  assert.equal(keys.isLoaded, true);
});

test('a body that is cut off, or wrongly compressed, is a failed download', async () => {
  for (const headers of [{ 'content-length': 100 }, { 'content-encoding': 'gzip' }]) {
    await using server = await startUpstream((request, response) => {
      response.writeHead(200, headers).write('{"keys":[]}', () => request.socket.end());
    });
    const keys = new IssuerKeys(server.url, new VirtualClock(), silentLogger);

    await keys.start();
    assert.match(String(keys.failure), /aborted|ECONNRESET|incorrect header/);
  }
});

test('an invalid response from the jwks URL is not quoted', async (t) => {
  for (const body of ['hunter2', '{"keys":hunter2}', '"hunter2"', '{"keys":["hunter2"]}']) {
    const reasons = (await reasonsFor(t, 200, { body })).join();
    assert.match(reasons, /JSON Web Key Set/, body);
    assert.doesNotMatch(reasons, /hunter/, body);
  }
});

test('a key set without a usable key is not loaded, and the log says why', async (t) => {
  const pair = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const key = pair.publicKey.export({ format: 'jwk' });
  const { publicKey: short } = generateKeyPairSync('rsa', { modulusLength: 1_024 });
  const cases: [object[], RegExp][] = [
    [[], /has no keys$/],
    [[{ ...key, use: 'enc' }], /key 1: its use or key_ops does not allow verifying$/],
    [[{ ...key, key_ops: ['encrypt'] }], /key 1: its use or key_ops does not allow verifying$/],
    [[{ kty: 'oct', k: 'hunter2' }], /key 1: its kty, crv or alg is not supported$/],
    [[{ ...key, alg: 'RS256' }], /key 1: its kty, crv or alg is not supported$/],
    [[{ ...key, x: 'hunter2' }], /key 1: it is malformed$/],
    [[pair.privateKey.export({ format: 'jwk' })], /key 1: it is a private key$/],
    [[{}, short.export({ format: 'jwk' })], /; key 2: an RSA key must have at least 2048 bits$/],
  ];
  for (const [keys, reason] of cases) {
    assert.match((await reasonsFor(t, 200, { body: JSON.stringify({ keys }) })).join(), reason);
  }
});

test('a download ends after two seconds, also within the body', async () => {
  const requested = Promise.withResolvers<void>();
  await using server = await startUpstream((_request, response) => {
    response.write('{"keys":', () => requested.resolve());
  });
  const clock = new VirtualClock();
  const keys = new IssuerKeys(`${server.url}/jwks.json`, clock, silentLogger);

  const starting = keys.start();
  await requested.promise;
  clock.advance(2_000);
  await starting;
  assert.equal(keys.failure, 'timeout after 2000 ms');
});

test('a key set past its limits is refused, and the last keys stay valid', async (t) => {
  const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const key = publicKey.export({ format: 'jwk' });
  const setOf = (count: number) =>
    JSON.stringify({ keys: Array.from({ length: count }, (_, i) => ({ ...key, kid: `${i}` })) });
  let body = setOf(500).padEnd(1024 * 1024);
  await using server = await startUpstream((_request, response) => {
    response.writeHead(200, { 'content-encoding': 'gzip' }).end(gzipSync(body));
  });
  const cases: [string, string][] = [
    [`${body} `, 'the response is larger than 1MiB; check that jwks is the URL of a key set'],
    [setOf(2_501), 'the JSON Web Key Set has more than 2500 keys'],
  ];
  const honest = body;

  for (const [refused, reason] of cases) {
    const clock = new VirtualClockForSockets();
    const reasons: unknown[] = [];
    const keys = new IssuerKeys(`${server.url}/jwks.json`, clock, {
      ...silentLogger,
      warn: (fields) => void reasons.push('reason' in fields && fields.reason),
    });
    t.after(() => keys.close());
    body = honest;
    await keys.start();

    body = refused;
    clock.advance(5_000);
    await keys.refresh();

    assert.deepEqual(reasons, [reason]);
    assert.equal((await keys.keysFor({ alg: 'ES256', kid: '499' })).length, 1);
  }
});
