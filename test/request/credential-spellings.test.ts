/** Tests that each spelling of a header, cookie or parameter is counted, removed or rejected. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { explainRequest } from '../../src/admin/explain.ts';
import { readKeyPart } from '../../src/config/keys/key-sources.ts';
import { decideForProxy } from '../../src/extensions/forward-auth/forward-auth.ts';
import type { Explanation } from '../../src/limiter/deciding/request-decision.ts';
import type { LimitSet } from '../../src/limiter/limit-set.ts';
import { Router } from '../../src/proxy/router.ts';
import { rawRequest, values } from '../support/clients/raw-http.ts';
import type { CredentialKind, CredentialRequest } from '../support/inputs/credential-spellings.ts';
import { BASIC_SPELLINGS, CREDENTIAL_SPELLINGS } from '../support/inputs/credential-spellings.ts';
import { original } from '../support/inputs/original-request.ts';
import '../support/inputs/random-runs.ts';
import { bench, limit } from '../support/instances/limiter.ts';
import { route, startProxyOnly } from '../support/instances/proxy.ts';
import type { Echoed } from '../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../support/stand-ins/upstream.ts';

const KINDS = Object.keys(CREDENTIAL_SPELLINGS) as CredentialKind[];

/** One request per minute for each credential. */
function limitsBy(kind: CredentialKind, mode: 'enforce' | 'shadow' = 'enforce'): LimitSet {
  const key = readKeyPart(kind);
  assert.ok('value' in key);
  const rates = [{ count: 1, windowMs: 60_000 }];
  return bench([limit({ key: [key.value], rates, mode, whenMissing: 'skip' })]).set;
}

function headOf({ query, headers }: CredentialRequest): string {
  let lines = '';
  for (let i = 0; i < headers.length; i += 2) lines += `${headers[i]}: ${headers[i + 1]}\r\n`;
  return `GET /${query} HTTP/1.1\r\nHost: h\r\n${lines}\r\n`;
}

/** Header fields as forward auth and `explain` get them. */
function headersOf({ headers }: CredentialRequest): Record<string, string[]> {
  const record: Record<string, string[]> = {};
  for (let i = 0; i < headers.length; i += 2) {
    const name = (headers[i] ?? '').toLowerCase();
    record[name] = [...(record[name] ?? []), headers[i + 1] ?? ''];
  }
  return record;
}

function explain(router: Router, request: CredentialRequest): Explanation {
  const url = `http://h/${request.query}`;
  return explainRequest(router, {
    method: 'GET',
    url,
    headers: headersOf(request),
    clientIp: '192.0.2.1',
  });
}

/** The status of another spelling, after the plain spelling has used up the limit. */
const SECOND_STATUS = { removed: 200, counted: 429, 'bad-request': 400 };

describe('a credential has one counter, however it is spelled', () => {
  for (const kind of KINDS) {
    it(`${kind} through the proxy`, async (t) => {
      await using upstream = await startUpstream(echo);
      const { port, events } = await startProxyOnly(t, {
        servers: [upstream.url],
        limits: limitsBy(kind),
      });
      const spellings = CREDENTIAL_SPELLINGS[kind];
      for (const [i, { title, expected, request }] of spellings.entries()) {
        const value = `k3y${i}x`;
        const plain = await rawRequest(
          t,
          port,
          headOf(spellings[0]?.request(value, '') ?? request(value, '')),
        );
        assert.equal(plain.status, 200);
        const response = await rawRequest(t, port, headOf(request(value, `other${i}`)));
        assert.equal(response.status, SECOND_STATUS[expected], title);
        if (expected === 'removed') {
          const { rawHeaders } = JSON.parse(response.body) as Echoed;
          assert.doesNotMatch(rawHeaders.join('\n'), new RegExp(value), title);
        }
        if (expected === 'bad-request') assert.match(response.body, /a rate limit depends on it/);
      }
      for (const { status, error } of events) {
        assert.equal(error, status === 400 ? 'ambiguous_credential' : undefined);
      }
    });

    it(`${kind} in explain and forward auth`, async () => {
      const router = new Router([{ ...route(), limits: limitsBy(kind) }]);
      for (const [i, { title, expected, request }] of CREDENTIAL_SPELLINGS[kind].entries()) {
        const sent = request(`k3y${i}x`, `other${i}`);
        if (expected === 'bad-request') {
          assert.throws(() => explain(router, sent), /a rate limit depends on it/, title);
          assert.equal(
            (
              await decideForProxy(
                router,
                original({ uri: `/${sent.query}`, headers: headersOf(sent) }),
              )
            ).response?.status,
            400,
            title,
          );
        } else {
          const [{ key } = {}] = explain(router, sent).limits;
          assert.equal(key?.endsWith(`k3y${i}x`) ?? false, expected === 'counted', title);
        }
      }
    });
  }

  it('a cookie whose value contains an equals sign', () => {
    const router = new Router([{ ...route(), limits: limitsBy('cookie:sid') }]);
    const keyOf = (cookie: string) =>
      explain(router, { query: '', headers: ['Cookie', cookie] }).limits[0]?.key;
    for (const value of [' YWJj=', '"YWJj="', '\xa0YWJj=', '\xe3\x80\x80YWJj=', ' "YWJj=" ']) {
      assert.equal(keyOf(`a=1; sid=${value}; b=2`), 'YWJj%3D', value);
    }
  });

  it('a cookie in white space of which only some bytes are escaped', () => {
    const router = new Router([{ ...route(), limits: limitsBy('cookie:sid') }]);
    const keyOf = (value: string) =>
      explain(router, { query: '', headers: ['Cookie', `a=1; sid=${value}; b=2`] }).limits[0]?.key;
    const spellingsOf = (character: string) => {
      const bytes = Array.from(Buffer.from(character), (byte) =>
        fc.constantFrom(String.fromCharCode(byte), `%${byte.toString(16)}`),
      );
      return fc.tuple(...bytes).map((pieces) => pieces.join(''));
    };
    const space = fc.constantFrom('\x85', '\xa0', '\u2003', '\u3000').chain(spellingsOf);
    const padding = fc.array(space, { maxLength: 3 }).map((spaces) => spaces.join(''));

    fc.assert(
      fc.property(padding, fc.constantFrom('abc', 'YWJj='), padding, (before, value, after) => {
        assert.equal(keyOf(before + value + after), keyOf(value));
      }),
      { numRuns: 300 },
    );
    for (const value of ['jo\xc3\xa0', 'jo%C3%A0', 'jo\xe0', 'jo%E0', 'jo%C3\xa0']) {
      assert.equal(keyOf(value), 'jo%C3%A0', value);
    }
    assert.equal(keyOf('a%20%2541\xc2%A0'), keyOf('a%20%2541'));
    assert.equal(keyOf('%C3%A9\xa0x=1'), '%C3%A9');
    assert.equal(keyOf('\xc4\xb0\xc0%41'), encodeURIComponent('Ä°ÀA'));
  });

  it('Basic credentials in any Base64 that decoders accept', () => {
    const router = new Router([{ ...route(), limits: limitsBy('header:authorization') }]);
    const keys = BASIC_SPELLINGS.map((spelled) => {
      const headers = ['Authorization', spelled('secret')];
      return explain(router, { query: '', headers }).limits[0]?.key;
    });
    assert.equal(new Set(keys).size, 1);
    assert.match(keys[0] ?? '', /^Basic%20/);
  });
});

it('forward auth denies a header that it cannot remove', async () => {
  const router = new Router([{ ...route(), limits: limitsBy('header:x-api-key') }]);
  const { response } = await decideForProxy(router, original({ headers: { x_api_key: 'k' } }));
  assert.equal(response?.status, 400);
  assert.match(response.body, /x_api_key/);
});

describe('requests are not changed', () => {
  const FIELDS = ['X-Api-Key: 1', 'x-api-key: 2', 'X_Api_Key: 3', 'Cookie: sid=1; sid=2'];
  const request = `GET /?api_key=1&api_key=2 HTTP/1.1\r\nHost: h\r\n${FIELDS.join('\r\n')}\r\n\r\n`;

  for (const kind of KINDS) {
    it(`by a limit in shadow mode: ${kind}`, async (t) => {
      await using upstream = await startUpstream(echo);
      const limits = limitsBy(kind, 'shadow');
      const { port } = await startProxyOnly(t, { servers: [upstream.url], limits });
      const response = await rawRequest(t, port, request);
      assert.equal(response.status, 200);
      const { rawHeaders } = JSON.parse(response.body) as Echoed;
      for (const field of FIELDS) assert.ok(rawHeaders.includes(field.split(': ')[1] ?? ''), field);
    });
  }

  it('except for the credentials that a limit depends on', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      limits: limitsBy('cookie:sid'),
    });
    const cookies = ['a={"b": "c=d"}; x=1,y="z="; sid=1; e', 'Sid=2', 'f; sid=3; g="h; i"; '];
    const lines = cookies.map((value) => `Cookie: ${value}\r\n`).join('');
    const { body } = await rawRequest(t, port, `GET / HTTP/1.1\r\nHost: h\r\n${lines}\r\n`);
    const { rawHeaders } = JSON.parse(body) as Echoed;
    assert.deepEqual(values(rawHeaders, 'cookie'), [
      'a={"b": "c=d"}; x=1,y="z="; sid=1; e',
      'f; g="h; i"; '.trimEnd(),
    ]);
  });
});
