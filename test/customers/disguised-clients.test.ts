/** A decoy cookie, or another spelling of a JWT's signature, hides no blocked client. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hashText } from '../../src/request/keys/key-hash.ts';
import { escapeValue } from '../../src/request/keys/key-text.ts';
import { request } from '../support/clients/http.ts';
import { reencoded, twinTokens } from '../support/inputs/signed-tokens.ts';
import { startInProcessWithForwardAuth } from '../support/instances/app.ts';
import type { FactParts } from '../support/instances/limiter.ts';
import { clientOf } from '../support/instances/team-shop.ts';
import { idOf, setup } from './caller-setup.ts';

describe('a blocked token', () => {
  const { low, high } = twinTokens('42');
  const basic = (token: string): string => `Basic ${Buffer.from(`x:${token}`).toString('base64')}`;
  const places: [source: string, send: (token: string) => FactParts][] = [
    ['header:authorization', (token) => ({ headers: { authorization: `Bearer ${token}` } })],
    ['header:authorization', (token) => ({ headers: { authorization: basic(token) } })],
    ['header:authorization', (token) => ({ cookies: { access_token: token } })],
    ['header:authorization', (token) => ({ query: { access_token: token } })],
    ['header:x-token', (token) => ({ headers: { 'x-token': token } })],
    ['cookie:session', (token) => ({ cookies: { session: token } })],
    ['query:token', (token) => ({ query: { token } })],
  ];

  for (const [name, issued] of Object.entries({ low, high, padded: `${high}==` })) {
    it(`that was issued as ${name} is found by its hash, in each spelling and place`, async () => {
      for (const [source, send] of places) {
        const { status } = setup({ block: [`${source}=${hashText(escapeValue(issued))}`] });
        for (const spelling of [low, high, ...reencoded(low), ...reencoded(high)]) {
          assert.equal(await status(send(spelling)), 403, JSON.stringify(send(spelling)));
        }
        assert.equal(await status(send(twinTokens('42').high)), undefined, 'a new token passes');
      }
    });
  }

  it('keeps the ID of the spelling that the operator has written', () => {
    assert.equal(idOf(`header:authorization=${high}`), `credential=${hashText(high)}`);
  });
});

it('a block of an API key does not cover a key that differs in its last digit', async () => {
  const key = `sk.${'a'.repeat(40)}.${'b'.repeat(42)}`;
  const { status } = setup({ block: [`header:x-api-key=${key}A`] });
  assert.equal(await status({ headers: { 'x-api-key': `${key}A` } }), 403);
  assert.equal(await status({ headers: { 'x-api-key': `${key}B` } }), undefined);
});

it('a blocked cookie is found behind a decoy, by the proxy and by forward auth', async () => {
  await using app = await startInProcessWithForwardAuth({
    block: ['cookie:sid=stolen', 'header:x-api-key=leaked'],
    routes: [{ respond: {} }],
  });
  const described = {
    'x-forwarded-method': 'GET',
    'x-forwarded-host': 'a.example',
    'x-forwarded-uri': '/',
    'x-forwarded-for': '192.0.2.7',
  };
  const decoys = (count: number): string =>
    Array.from({ length: count }, (_, i) => `sid=decoy${i}`).join('; ');

  const expected: [cookie: string, status: number][] = [
    ['sid=decoy; sid=stolen', 403],
    ['sid=; sid="stolen"; sid=decoy', 403],
    ['sid=decoy; SID=stolen', 403],
    ['access_token=decoy; access_token=leaked', 403],
    [`${decoys(7)}; sid=stolen`, 403],
    [`${decoys(8)}; sid=stolen`, 400],
    [decoys(8), 200],
    ['sid=honest; '.repeat(20), 200],
    ['sid=honest; other=stolen', 200],
  ];
  for (const [cookie, status] of expected) {
    const proxied = await request({ port: app.port, headers: { cookie } });
    const headers = { ...described, cookie };
    const checked = await request({ port: app.forwardAuthPort, path: '/v1/check', headers });
    assert.deepEqual([proxied.status, checked.status], [status, status], cookie);
  }
});

it('a blocked header is found under a look-alike name, by the proxy and by forward auth', async () => {
  await using app = await startInProcessWithForwardAuth({
    customers: 'header:x-customer',
    block: ['header:x-tenant=evil', 'customer:team=debtor'],
    routes: [{ respond: {} }],
  });
  await clientOf(app).ok('PUT', '/v1/customers/ada', { team: 'debtor' });
  const described = {
    'x-forwarded-method': 'GET',
    'x-forwarded-host': 'a.example',
    'x-forwarded-uri': '/',
    'x-forwarded-for': '192.0.2.7',
  };

  const expected: [headers: Record<string, string>, status: number][] = [
    [{ X_Tenant: 'evil' }, 403],
    [{ 'X.Tenant': 'evil' }, 403],
    [{ 'X-Tenant': 'decoy', X_Tenant: 'evil' }, 403],
    [{ X_Customer: 'ada' }, 403],
    [{ 'X-Tenant': 'honest', 'x-tenant': 'honest' }, 400],
    [{ 'X-Tenant': 'honest', X_Tenant: 'honest' }, 200],
    [{ X_Tenant_Name: 'evil' }, 200],
  ];
  for (const [sent, status] of expected) {
    const proxied = await request({ port: app.port, headers: sent });
    const headers = { ...described, ...sent };
    const checked = await request({ port: app.forwardAuthPort, path: '/v1/check', headers });
    assert.deepEqual([proxied.status, checked.status], [status, status], JSON.stringify(sent));
  }
});
