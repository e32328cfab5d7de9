/** Settings that are almost right get the fix as their hint, and their nearest neighbors pass. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatConfigError } from '../../src/config/config-errors.ts';
import { loadConfig } from '../../src/config/load-config.ts';

function errorsOf(settings: string, limit = 'key: ip'): string {
  const text = `${settings}
routes: [{ respond: {}, limits: [api] }]
limits: { api: { rate: 10/1m, ${limit} } }`;
  const result = loadConfig(text, 'sluice.yaml', {});
  return 'errors' in result ? result.errors.map(formatConfigError).join('\n') : '';
}

test('the name of a file in the place of an address gets the notation of files', () => {
  for (const setting of ['trustedProxies', 'block', 'exempt']) {
    for (const value of ['[p1.txt]', '[file:p1.txt]', '[/etc/proxies]', '{ file: p1.txt }']) {
      assert.match(errorsOf(`${setting}: ${value}`), /\{ file: … \}/);
    }
  }
  assert.match(errorsOf('', 'key: ip, except: { ip: p1.txt }'), /\{ file: … \}/);
  assert.doesNotMatch(errorsOf('trustedProxies: [10.0.0/8]'), /file:/);
});

test('a space after the colon of a source is named as the cause', () => {
  assert.match(errorsOf('', 'key: [ip, body: username]'), /remove the space after "body:"/);
  assert.match(errorsOf('block: [header: x-api-key=a]'), /remove the space after "header:"/);
});

test('the name of a claim can end like a source, unless it starts with sub', () => {
  const jwt = 'jwt: { jwks: "https://id.example.com/keys", issuer: a, audience: b }';
  assert.equal(errorsOf(jwt, 'key: "jwt:custom:country"'), '');
  assert.equal(errorsOf(jwt, 'key: "jwt:https://example.com/ip"'), '');
  assert.equal(errorsOf(jwt, 'key: ip, match: { "jwt:sub": "samlp|acme|ann" }'), '');
  assert.match(errorsOf(jwt, 'key: "jwt:sub/ip"'), /several parts/);
});
