/**
 * No spelling that a common framework reads as the same value escapes a `match`. Each limit here is
 * used up, so a request must be refused.
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { gzipSync } from 'node:zlib';
import fc from 'fast-check';
import type { Fields, RequestOptions } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import { CREDENTIAL_SPELLINGS } from '../../support/inputs/credential-spellings.ts';
import { LOGIN_SPELLINGS } from '../../support/inputs/path-spellings.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';

type Sent = Omit<RequestOptions, 'port'>;

const VALUE = 'premium';
const JSON_TYPE = 'application/json';
const FORM_TYPE = 'application/x-www-form-urlencoded';
const MULTIPART_TYPE = 'multipart/form-data; boundary=b';

/** Each condition has a limit of its own, and a request that uses the limit up. */
const CONDITIONS: readonly (readonly [match: object, plain: Sent])[] = [
  [{ 'header:x-api-key': VALUE }, { headers: { 'X-Api-Key': VALUE } }],
  [
    { 'header:authorization': `Bearer ${VALUE}` },
    { headers: { Authorization: `Bearer ${VALUE}` } },
  ],
  [{ 'header:user-agent': '*bot*' }, { headers: { 'User-Agent': 'bot' } }],
  [{ 'cookie:sid': VALUE }, { headers: { Cookie: `sid=${VALUE}` } }],
  [{ 'query:api_key': VALUE }, { path: `/?api_key=${VALUE}` }],
  [{ path: '/login' }, { path: '/login' }],
  [{ host: 'api.example.com' }, { headers: { Host: 'api.example.com' } }],
  [{ path: '/chat', 'body:model': VALUE }, post(JSON_TYPE, `{"model":"${VALUE}"}`)],
];

function post(type: string | undefined, body: string | Buffer, more: Fields = []): Sent {
  const headers: Fields = type === undefined ? more : [['Content-Type', type], ...more];
  return { method: 'POST', path: '/chat', headers, body };
}

/** Spells each character of a text in one of several ways. */
function spelled(text: string, ...ways: ((character: string) => string)[]): fc.Arbitrary<string> {
  const characters = Array.from(text, (each) =>
    fc.constantFrom(each, each.toUpperCase(), ...ways.map((way) => way(each))),
  );
  return fc.tuple(...characters).map((all) => all.join(''));
}

const hexOf = (character: string): string => character.charCodeAt(0).toString(16);
const inJson = (text: string) => spelled(text, (each) => `\\u00${hexOf(each)}`);
const inUrl = (text: string) => spelled(text, (each) => `%${hexOf(each)}`);

const jsonTexts = fc
  .tuple(
    fc.constantFrom(
      '{NAME:VALUE}',
      ' {\n NAME\t: VALUE }',
      '\ufeff{NAME:VALUE}',
      '{NAME:VALUE,"model":"free"}',
      '{"model":"free",NAME:VALUE}',
      '{NAME:null,NAME:VALUE}',
      '{"other":{"model":"free"},NAME:VALUE}',
      '{NAME:[VALUE]}',
      '{NAME:["free",VALUE]}',
      '[{NAME:VALUE}]',
      '{NAME:VALUE}{"model":"free"}',
      '{/**/NAME:VALUE}',
    ),
    inJson('model'),
    inJson(VALUE),
  )
  .map(([text, name, value]) =>
    text.replaceAll('NAME', `"${name}"`).replace('VALUE', `"${value}"`),
  );

const formTexts = fc
  .tuple(
    fc.constantFrom('', 'a=1&', 'a=1;', 'model=free&'),
    inUrl('model'),
    fc.constantFrom('=', '[]='),
    inUrl(VALUE),
    fc.constantFrom('', '&', '+', '&model=free'),
  )
  .map((parts) => parts.join(''));

const multipartTexts = fc
  .tuple(fc.constantFrom('name="model"', 'name=model', 'NAME="model"'), spelled(VALUE))
  .map(
    ([name, value]) => `--b\r\nContent-Disposition: form-data; ${name}\r\n\r\n${value}\r\n--b--`,
  );

/** Many servers parse JSON whatever its type says. */
const jsonTypes = fc.constantFrom(
  JSON_TYPE,
  'Application/JSON; charset=UTF-8',
  'application/vnd.api+json',
  'text/plain',
  FORM_TYPE,
  undefined,
);

const bodies: fc.Arbitrary<Sent> = fc.oneof(
  jsonTexts.map((text) => post(JSON_TYPE, text)),
  fc.tuple(jsonTypes, jsonTexts).map(([type, text]) => post(type, text)),
  jsonTexts.map((text) => post(JSON_TYPE, gzipSync(text), [['Content-Encoding', 'gzip']])),
  jsonTexts.map((text) => post(`${JSON_TYPE}; charset=utf-16le`, Buffer.from(text, 'utf16le'))),
  formTexts.map((text) => post(FORM_TYPE, text)),
  multipartTexts.map((text) => post(MULTIPART_TYPE, text)),
  // Rails and PHP merge the query into the fields of the body.
  fc
    .tuple(fc.constantFrom('{}', '{"model":"free"}'), inUrl(VALUE))
    .map(([text, value]) => ({ ...post(JSON_TYPE, text), path: `/chat?model=${value}` })),
);

describe('a used-up limit with match', () => {
  let upstream: Upstream;
  let app: RunningApp;
  const send = (sent: Sent) => request({ port: app.port, ...sent });

  before(async () => {
    upstream = await startUpstream(({ url, rawHeaders }, response) => {
      response.end(JSON.stringify([url, rawHeaders]));
    });
    const limits = Object.fromEntries(
      CONDITIONS.map(([match], i) => [`limit-${i}`, { match, key: 'global', rate: '1/1d' }]),
    );
    app = await startInProcess({
      upstreams: { app: { servers: [upstream.url] } },
      routes: [
        { match: { path: '/tenants/{tenant}/*' }, upstream: 'app', limits: ['tenants'] },
        { upstream: 'app', limits: Object.keys(limits) },
      ],
      limits: {
        ...limits,
        tenants: { match: { 'param:tenant': [VALUE, 42] }, key: 'global', rate: '1/1d' },
      },
    });
    assert.equal((await send({ path: '/tenants/42/orders' })).status, 200);
    for (const [, plain] of CONDITIONS) assert.equal((await send(plain)).status, 200);
  });
  after(async () => {
    await app[Symbol.asyncDispose]();
    await upstream.close();
  });

  async function assertRefused(sent: Sent): Promise<void> {
    const { status } = await send(sent);
    assert.ok([400, 415, 429].includes(status), `${status} for ${JSON.stringify(sent)}`);
  }

  it('denies the plain spellings, and no other values', async () => {
    for (const [, plain] of CONDITIONS) assert.equal((await send(plain)).status, 429);
    assert.equal((await send({ headers: { 'X-Api-Key': 'free' } })).status, 200);
    assert.equal((await send(post(JSON_TYPE, '{"model":"free"}'))).status, 200);
    assert.equal((await send({ ...post('image/png', 'picture'), path: '/upload' })).status, 200);
  });

  it('finds every spelling of a header, a cookie and a query parameter', async () => {
    const property = fc.asyncProperty(spelled(VALUE), async (value) => {
      for (const spelling of Object.values(CREDENTIAL_SPELLINGS).flat()) {
        const { query, headers: flat } = spelling.request(value, 'free');
        const headers: Fields = flat.flatMap((name, i) =>
          i % 2 === 0 ? [[name, flat[i + 1] ?? ''] as const] : [],
        );
        const reply = await send({ path: `/${query}`, headers });

        assert.equal(reply.status, 429, `${spelling.title}: ${query} ${flat.join(' ')}`);
      }
    });
    await fc.assert(property, { numRuns: randomRuns(3), endOnFailure: true });
  });

  it('finds a word behind any padding', async () => {
    const padding = fc
      .tuple(fc.constantFrom('x', '%', '*', '|', ',', '\\', '"', '\xff', '= '), fc.nat(1_500))
      .map(([text, times]) => text.repeat(times));
    const property = fc.asyncProperty(padding, spelled('bot'), padding, (...parts) =>
      assertRefused({ headers: { 'User-Agent': parts.join('') } }),
    );
    await fc.assert(property, { numRuns: randomRuns(300) });
  });

  it('finds every spelling of a path and a host', async () => {
    const { limited, covered, rejected } = LOGIN_SPELLINGS;
    const escaped: string[] = [];
    for (const path of [...limited, ...covered, ...rejected]) {
      if ((await send({ path })).status === 200) escaped.push(path);
    }
    assert.deepEqual(escaped, []);

    for (const Host of ['API.example.com', 'api.example.com.', 'api.example.com:80']) {
      await assertRefused({ headers: { Host } });
    }
    await assertRefused({ path: 'http://api.example.com/', headers: { Host: 'other' } });
  });

  it('finds every spelling of a named segment, also as an integer', async () => {
    assert.equal((await send({ path: '/tenants/420/orders' })).status, 200);

    const property = fc.asyncProperty(
      fc.constantFrom('/tenants/', '//Tenants/./', '/tenants/free/../', '/index.php/tenants/'),
      fc.constantFrom(VALUE, '42', '0042', '+42', '42.0', '4_2').chain(inUrl),
      fc.constantFrom('/orders', ';v=1/orders', '//orders.json'),
      (...parts) => assertRefused({ path: parts.join('') }),
    );
    await fc.assert(property, { numRuns: randomRuns(1_000) });
  });

  it('finds every spelling of a field of the body', async () => {
    await fc.assert(fc.asyncProperty(bodies, assertRefused), { numRuns: randomRuns(2_000) });
  });
});
