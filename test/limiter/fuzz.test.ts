/**
 * Random bodies, headers and tokens neither pass a limit that is used up nor cause an unexpected
 * error.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { rawRequest } from '../support/clients/raw-http.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';
import { logLines, startInProcess } from '../support/instances/app.ts';
import type { Issuer } from '../support/stand-ins/issuer.ts';
import { startIssuer } from '../support/stand-ins/issuer.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';

/** One limit for each kind of key, algorithm and cost, without its rate. */
const RATE_LIMITS = {
  header: {
    key: 'header:x-api-key|header:authorization|query:api_key',
    plans: { pro: { rate: '5/1h' } },
  },
  cookie: { key: 'cookie:sid', algorithm: 'fixed-window' },
  query: { key: 'query:q', algorithm: 'token-bucket' },
  parts: { key: ['path', 'method', 'host', 'route'] },
  claim: { key: 'jwt:sub', plan: 'jwt:plan', plans: { pro: { rate: '5/1h' } } },
  team: { key: 'customer:team' },
  account: { key: 'body:user' },
  guesses: { key: ['ip', 'body:account.name'], charge: { status: [200] } },
  shadow: { key: 'body:model', mode: 'shadow' },
  priced: { key: 'header:x-api-key', cost: 'header:x-cost' },
  traffic: { key: 'global', cost: { request: 'bytes', response: 'bytes' } },
  tokens: { key: 'header:authorization', cost: 'llm-tokens' },
  reserved: { key: 'header:x-api-key', cost: 'llm-tokens', reserve: 'max' },
};

/**
 * Each group of limits has a route. Sluice may deny a request for `/used-up` without reading its
 * body. For `/by-body`, the limit by address needs the body, and `/open` has quota left, so that
 * requests reach all code that reads them.
 */
const GROUPS = {
  'used-up': { rate: '1/1h', address: { key: 'ip', rate: '1/1h' } },
  'by-body': { rate: '100000000/1h', address: { key: 'ip', rate: '1/1h', cost: 'body:units' } },
  open: { rate: '1000000000/1h', address: { key: 'ip', rate: '1000000000/1h' } },
};
type Group = keyof typeof GROUPS;

function configFor(upstream: string, issuer: Issuer): object {
  const limits: Record<string, object> = {};
  const routes = Object.entries(GROUPS).map(([group, { rate, address }]) => {
    const own = {
      ...Object.fromEntries(
        Object.entries(RATE_LIMITS).map(([name, limit]) => [name, { ...limit, rate }]),
      ),
      parallel: { key: 'header:x-api-key', algorithm: 'concurrency', max: 100 },
      address,
    };
    for (const [name, limit] of Object.entries(own)) limits[`${group}-${name}`] = limit;
    const names = Object.keys(own).map((name) => `${group}-${name}`);
    return { name: group, match: { path: `/${group}/*` }, upstream: 'api', limits: names };
  });
  return {
    jwt: issuer.jwt,
    customers: 'jwt:sub',
    block: ['header:x-api-key=blocked', 'jwt:sub=blocked'],
    upstreams: { api: { servers: [upstream] } },
    limits,
    routes,
  };
}

/**
 * Texts with a meaning for some parser. All texts of this file are Latin-1: one character per byte.
 */
const FRAGMENTS = [
  '"',
  '\\',
  '\\u',
  '\\ud800',
  '{',
  '}',
  '[',
  ']',
  ':',
  ',',
  '=',
  '&',
  ';',
  '.',
  ' ',
  '\t',
  '+',
  '-',
  '%',
  '%ff',
  '%00',
  '%u0061',
  '%E2%82%AC',
  '\xff',
  '\xc2\xa0',
  '\xef\xbb\xbf',
  'null',
  '1e999',
  '-1',
  'A',
  'user',
  'user[',
  '__proto__',
  'constructor',
  'toString',
  'blocked',
  'data:image/png;base64,',
];
const fragments = fc.constantFrom(...FRAGMENTS);
const texts = fc.oneof(
  { weight: 4, arbitrary: fc.constantFrom('ada', '1', '') },
  { weight: 4, arbitrary: fc.array(fragments, { maxLength: 6 }).map((parts) => parts.join('')) },
  { weight: 1, arbitrary: fragments.map((fragment) => repeated(fragment, 2_000)) },
);

function repeated(text: string, bytes: number): string {
  return text.repeat(Math.ceil(bytes / text.length));
}

const FIELD_NAMES = [
  'user',
  'User',
  'account',
  'name',
  'account.name',
  'account[name]',
  'units',
  '__proto__',
  'toString',
  'model',
  'messages',
  'content',
  'input',
  'image_url',
  'url',
  'type',
  'text',
  'tools',
  'stream',
  'stream_options',
  'max_tokens',
  'max_completion_tokens',
  'n',
];
const fieldNames = fc.constantFrom(...FIELD_NAMES);

const { object: jsonObjects } = fc.letrec<{ value: unknown; object: Record<string, unknown> }>(
  (tie) => ({
    value: fc.oneof(
      { maxDepth: 4 },
      texts,
      fc.constantFrom(null, true, 0, -1, 1, 0.5, 2 ** 53, 1e308),
      fc.array(tie('value'), { maxLength: 3 }),
      tie('object'),
    ),
    object: fc.dictionary(fieldNames, tie('value'), { maxKeys: 5 }),
  }),
);

const JSON_TYPE = 'application/json';
const FORM_TYPE = 'application/x-www-form-urlencoded';
const MULTIPART_TYPE = 'multipart/form-data; boundary=b';

/**
 * `LARGE` in the text stands for `filler`, repeated for megabytes. This keeps reports of failures
 * short.
 */
interface Body {
  readonly type: string;
  readonly text: string;
  readonly filler?: string;
}

/** More than a regular expression can backtrack over, and less than limits refuse to read. */
const LARGE_BYTES = 6_000_000;

function part(name: string, value: string): string {
  return `--b\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n${value}\r\n`;
}

const pairs = fc.array(fc.tuple(fc.oneof(fieldNames, texts), texts), { maxLength: 4 });
const smallBodies: fc.Arbitrary<Body> = fc.oneof(
  jsonObjects.map((value) => ({ type: JSON_TYPE, text: JSON.stringify(value) })),
  pairs.map((all) => ({ type: FORM_TYPE, text: all.map((pair) => pair.join('=')).join('&') })),
  pairs.map((all) => ({
    type: MULTIPART_TYPE,
    text: `${all.map((pair) => part(...pair)).join('')}--b--\r\n`,
  })),
);

const damagedBodies: fc.Arbitrary<Body> = fc
  .tuple(
    smallBodies,
    fc.nat(),
    texts,
    fc.constantFrom('', '; charset=utf-16', '; boundary="', ', text/plain'),
  )
  .map(([{ type, text }, position, inserted, parameter]) => {
    const at = position % (text.length + 1);
    return { type: type + parameter, text: text.slice(0, at) + inserted + text.slice(at + 1) };
  });

const PHOTO: Body = {
  type: JSON_TYPE,
  text:
    '{"messages":[{"content":[{"type":"image_url","image_url":' +
    '{"url":"data:image/png;base64,LARGE"}}]}]}',
  filler: 'A',
};

const largeBodies: fc.Arbitrary<Body> = fc
  .tuple(
    fc.constantFrom<Body>(
      PHOTO,
      { type: JSON_TYPE, text: '{"messages":[{"content":"LARGE"}],"stream":true}' },
      { type: JSON_TYPE, text: '{"user":"LARGE"}' },
      { type: JSON_TYPE, text: '{"messages":LARGE}' },
      { type: FORM_TYPE, text: 'user=LARGE' },
      { type: FORM_TYPE, text: 'LARGE=1&user=ada' },
      { type: MULTIPART_TYPE, text: `${part('user', 'LARGE')}--b--\r\n` },
      { type: MULTIPART_TYPE, text: `${part('LARGE', 'ada')}--b--\r\n` },
    ),
    fc.oneof(fragments, fc.constantFrom('A', '\\n', '\\"', '{"a":', 'a=1&', '\r\n', '\r\n--b')),
  )
  .map(([body, filler]) => ({ ...body, filler }));

const bodies = fc.oneof(
  { weight: 14, arbitrary: smallBodies },
  { weight: 5, arbitrary: damagedBodies },
  { weight: 1, arbitrary: largeBodies },
);

/** Without `Access-Control-Request-Method`, because CORS preflights have a quota of their own. */
const HEADER_NAMES = [
  'X-Api-Key',
  'X_Api_Key',
  'Authorization',
  'Cookie',
  'X-Cost',
  'Content-Type',
  'Content-Encoding',
  'Origin',
  'Accept',
  'X-Forwarded-For',
  'Connection',
  'traceparent',
];
const headerLines = fc
  .tuple(
    fc.constantFrom(...HEADER_NAMES),
    fc.constantFrom('', 'sid=', 'Bearer ', 'Basic ', 'Digest a='),
    texts,
  )
  .map(([name, prefix, value]) => `${name}: ${prefix}${value}`);

/** Values of `Authorization`: tokens of the issuer, changed ones, and invented ones. */
async function authorizations(issuer: Issuer): Promise<fc.Arbitrary<string>> {
  const claims = [
    {},
    { plan: 'pro' },
    { plan: '__proto__' },
    { sub: 'blocked' },
    { sub: 'x'.repeat(3_000) },
    { exp: 1 },
  ];
  const signed = fc.constantFrom(...(await Promise.all(claims.map((some) => issuer.sign(some)))));
  const encode = (value: unknown): string =>
    Buffer.from(JSON.stringify(value)).toString('base64url');
  const header = fc.record(
    {
      alg: fc.constantFrom('ES256', 'HS256', 'none', 1),
      kid: fc.oneof(fc.constant('first'), texts, jsonObjects),
      crit: fc.array(texts, { maxLength: 1 }),
    },
    { requiredKeys: [] },
  );
  const invented = fc.tuple(header, jsonObjects, texts).map((parts) => parts.map(encode).join('.'));
  const changed = fc.tuple(signed, texts).map((parts) => parts.join(''));
  return fc
    .oneof({ weight: 3, arbitrary: signed }, changed, invented)
    .map((token) => `Bearer ${token}`);
}

interface FuzzRequest {
  readonly method: string;
  readonly query: string;
  readonly authorization: string | null;
  readonly lines: readonly string[];
  readonly body: Body;
  readonly isChunked: boolean;
}

const PLAIN_REQUEST: FuzzRequest = {
  method: 'POST',
  query: '',
  authorization: 'Bearer key',
  lines: [],
  body: { type: JSON_TYPE, text: '{}' },
  isChunked: false,
};

function requestText(
  group: Group,
  { method, query, authorization, lines, body, isChunked }: FuzzRequest,
): string {
  const { type, text, filler } = body;
  const content =
    filler === undefined ? text : text.replace('LARGE', () => repeated(filler, LARGE_BYTES));
  const head = [
    `${method} /${group}/chat/completions${query} HTTP/1.1`,
    'Host: h',
    `Content-Type: ${type}`,
    ...lines,
  ];
  if (authorization !== null) head.push(`Authorization: ${authorization}`);

  const start = head.join('\r\n');
  if (!isChunked || content === '')
    return `${start}\r\nContent-Length: ${content.length}\r\n\r\n${content}`;
  return (
    `${start}\r\nTransfer-Encoding: chunked\r\n\r\n` +
    `${content.length.toString(16)}\r\n${content}\r\n0\r\n\r\n`
  );
}

test('random requests neither pass a used-up limit nor cause an unexpected error', async (t) => {
  const reached: string[] = [];
  await using upstream = await startUpstream((request, response) => {
    reached.push(String(request.url));
    request.resume().on('end', () => response.end('{}'));
  });
  await using issuer = await startIssuer();
  await using app = await startInProcess(configFor(upstream.url, issuer));
  const statusOf = async (group: Group, request: FuzzRequest): Promise<number> =>
    (await rawRequest(t, app.port, requestText(group, request))).status;

  // A request without a body or credentials fits into each quota, and uses up the limit by address.
  for (const group of ['used-up', 'by-body']) {
    const first = await rawRequest(t, app.port, `GET /${group}/ HTTP/1.1\r\nHost: h\r\n\r\n`);
    assert.equal(first.status, 200, first.body);
  }
  const photo = { ...PLAIN_REQUEST, body: PHOTO };
  assert.equal(await statusOf('open', photo), 200);

  const queries = fc.tuple(fc.constantFrom('q', 'api_key', 'user'), texts);
  const requests: fc.Arbitrary<FuzzRequest> = fc.record({
    method: fc.constantFrom('POST', 'POST', 'POST', 'PUT', 'GET', 'OPTIONS'),
    query: fc.oneof(
      fc.constant(''),
      queries.map((pair) => `?${pair.join('=').replace(/[ \t]/g, '+')}`),
    ),
    authorization: fc.option(await authorizations(issuer), { freq: 3 }),
    lines: fc.array(headerLines, { maxLength: 2 }),
    body: bodies,
    isChunked: fc.boolean(),
  });
  const property = fc.asyncProperty(requests, async (request) => {
    reached.length = 0;
    for (const group of ['used-up', 'by-body'] as const) {
      const status = await statusOf(group, request);
      assert.ok(status >= 400 && status < 500, `${status} for /${group}`);
    }
    assert.deepEqual(
      reached.filter((target) => !target.startsWith('/open/')),
      [],
    );

    const status = await statusOf('open', request);
    assert.ok(status >= 200 && status < 500, `${status} for /open`);
    const errors = logLines(app).filter(
      ({ level, msg }) => level === 'error' || /unexpected/.test(String(msg)),
    );
    assert.deepEqual(errors, []);
  });
  // The log keeps an error, so every later request would seem to fail: shrinking is of no use.
  await fc.assert(property, { numRuns: randomRuns(600), examples: [[photo]], endOnFailure: true });
});
