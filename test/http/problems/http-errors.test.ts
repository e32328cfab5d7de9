import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { UNLIMITED } from '../../../src/limiter/deciding/request-decision.ts';
import { rawRequest, values } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { DENIED, limitSet } from '../../support/stand-ins/limit-set.ts';
import { respondWith, startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';

const get = (...fields: readonly string[]): string =>
  `GET / HTTP/1.1\r\nHost: h\r\n${fields.map((field) => `${field}\r\n`).join('')}\r\n`;

const ORIGIN = 'Origin: https://app.example.com';

/** The CORS fields of a response, in lower case. */
function corsOf(fields: readonly string[]): Record<string, string> {
  const names = fields.filter((_, i) => i % 2 === 0).map((name) => name.toLowerCase());
  const cors = names.filter((name) => name.startsWith('access-control-') || name === 'vary');
  return Object.fromEntries(cors.map((name) => [name, values(fields, name).join(', ')]));
}

describe('CORS fields of responses that Sluice generates', { concurrency: true }, () => {
  test('let the page that sent the request read a 429 and its fields', async (t) => {
    const { port } = await startProxyOnly(t, { limits: limitSet(() => DENIED) });
    const { status, fields } = await rawRequest(t, port, get(ORIGIN, 'Sec-Fetch-Site: cross-site'));
    assert.equal(status, 429);
    assert.deepEqual(corsOf(fields), {
      vary: 'Origin',
      'access-control-allow-origin': 'https://app.example.com',
      'access-control-expose-headers': 'RateLimit, Retry-After',
    });
  });

  test('with credentials, allow only pages of the same site', async (t) => {
    const { port } = await startProxyOnly(t, { limits: limitSet(() => DENIED) });
    const allowed = async (...fields: string[]): Promise<string | undefined> =>
      corsOf((await rawRequest(t, port, get(ORIGIN, ...fields))).fields)[
        'access-control-allow-credentials'
      ];
    assert.equal(await allowed('Sec-Fetch-Site: same-site'), 'true');
    assert.equal(await allowed('Sec-Fetch-Site: cross-site'), undefined);
    assert.equal(await allowed(), undefined);
  });

  test('are part of error responses', async (t) => {
    const { port } = await startProxyOnly(t, { servers: ['http://127.0.0.1:9'] });
    const { status, fields } = await rawRequest(t, port, get(ORIGIN));
    assert.equal(status, 502);
    assert.equal(corsOf(fields)['access-control-allow-origin'], 'https://app.example.com');
  });

  test('are absent without Origin', async (t) => {
    const { port } = await startProxyOnly(t, { limits: limitSet(() => DENIED) });
    assert.deepEqual(corsOf((await rawRequest(t, port, get())).fields), {});
  });
});

describe('responses of the application', { concurrency: true }, () => {
  const limits = limitSet(() => ({
    ...UNLIMITED,
    headers: ['RateLimit-Policy', 'p', 'RateLimit', 'r'],
  }));
  const responseWith = async (
    t: Parameters<typeof startProxyOnly>[0],
    field: string,
  ): Promise<Record<string, string>> => {
    const upstream = await startRawUpstream(
      respondWith(`HTTP/1.1 200 OK\r\n${field}Content-Length: 0\r\n\r\n`),
    );
    t.after(() => upstream.close());
    const { port } = await startProxyOnly(t, { servers: [upstream.url], limits });
    return corsOf((await rawRequest(t, port, get(ORIGIN))).fields);
  };

  test('expose the RateLimit fields to pages that may read the response', async (t) => {
    const own = 'access-control-allow-origin: *\r\nAccess-Control-Expose-Headers: X-Total\r\n';
    assert.deepEqual(await responseWith(t, own), {
      'access-control-allow-origin': '*',
      'access-control-expose-headers': 'X-Total, RateLimit-Policy, RateLimit',
    });
  });

  test('stay unreadable for other origins if the application does not allow them', async (t) => {
    assert.deepEqual(await responseWith(t, ''), {});
  });
});

describe('a denied request', { concurrency: true }, () => {
  const body = '{"title":"over the limit"}';
  const rejection = {
    status: 429,
    detail: '',
    body,
    page: () => '<h1>Rate limit exceeded: é</h1>',
  };
  const limits = limitSet(() => ({ ...DENIED, response: rejection }));

  test('gets a page if the client prefers HTML, as browsers do', async (t) => {
    const { port } = await startProxyOnly(t, { limits });
    const isPage = async (...accept: string[]): Promise<boolean> => {
      const response = await rawRequest(t, port, get(...accept.map((value) => `Accept: ${value}`)));
      assert.deepEqual(values(response.fields, 'vary'), ['Accept']);
      const [type] = values(response.fields, 'content-type');
      const page = type === 'text/html; charset=utf-8';
      assert.equal(Buffer.from(response.body, 'latin1').toString(), page ? rejection.page() : body);
      return page;
    };
    assert.equal(
      await isPage('text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8'),
      true,
    );
    assert.equal(await isPage('application/json;q=0.5, text/html'), true);
    assert.equal(await isPage('application/json, text/html;q=0.9'), false);
    assert.equal(await isPage('application/json', 'text/html'), false);
    assert.equal(await isPage('*/*'), false);
    assert.equal(await isPage(), false);
  });

  test('gets the configured response, regardless of the Accept header', async (t) => {
    const own = {
      status: 429,
      detail: '',
      contentType: 'text/plain; charset=utf-8',
      body: 'Slow down',
    };
    const headers = [...DENIED.headers, 'Access-Control-Allow-Credentials', 'true'];
    const { port } = await startProxyOnly(t, {
      limits: limitSet(() => ({ ...DENIED, headers, response: own })),
    });
    const response = await rawRequest(
      t,
      port,
      get('Accept: text/html', ORIGIN, 'Sec-Fetch-Site: same-site'),
    );
    assert.equal(response.body, 'Slow down');
    assert.deepEqual(values(response.fields, 'content-type'), [own.contentType]);
    assert.deepEqual(values(response.fields, 'vary'), ['Origin']);
    assert.deepEqual(values(response.fields, 'access-control-allow-credentials'), ['true']);
  });
});
