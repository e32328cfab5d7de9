import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { silentLogger } from '../../src/base/logger.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { IssuerKeys } from '../../src/customers/issuer-keys.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';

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

test('a timeout at one of several IP addresses is logged with its remedy', async (t) => {
  const cause = new AggregateError([
    new Error('connect ETIMEDOUT 192.0.2.1:443'),
    new Error('connect ENETUNREACH 2001:db8::1:443'),
  ]);
  t.mock.method(globalThis, 'fetch', () =>
    Promise.reject(new TypeError('fetch failed', { cause })),
  );

  const reasons = (await reasonsFor(t, 200)).join();
  assert.match(reasons, /ETIMEDOUT.*--network-family-autoselection-attempt-timeout=1000/);
});

test('an invalid response from the jwks URL is not quoted', async (t) => {
  for (const body of ['hunter2', '{"keys":hunter2}', '"hunter2"', '{"keys":["hunter2"]}']) {
    const reasons = (await reasonsFor(t, 200, { body })).join();
    assert.match(reasons, /JSON Web Key Set/, body);
    assert.doesNotMatch(reasons, /hunter/, body);
  }
});
