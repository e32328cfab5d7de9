/**
 * nginx treats a response header of more than 4 kB as a failure of Sluice, and may be configured to
 * allow the request then. No request may therefore make the header that large.
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { HttpConnection } from '../../support/clients/http.ts';
import type { ForwardAuthApp } from '../../support/instances/app.ts';
import { startInProcessWithForwardAuth } from '../../support/instances/app.ts';

const NGINX_BUFFER_BYTES = 4_096;
const FOR_NGINX = '/v1/check?deniedStatus=403';
const LONG = 'a'.repeat(5_000);

/** A request selects these limits with a header. Each adds two items to the response header. */
const OPTIONAL_LIMITS = Object.fromEntries(
  Array.from({ length: 40 }, (_, i) => [
    `optional-${i}-${'x'.repeat(50)}`,
    { match: { 'header:x-all': 'yes' }, key: 'header:x-key', rate: '1/1h' },
  ]),
);

const CONFIG = {
  requestIdHeader: 'x-request-id',
  headers: 'both',
  routes: [
    {
      respond: { body: 'ok' },
      limits: [
        { limit: 'members', otherwise: { redirect: { to: 'https://join.example' } } },
        'per-key',
        ...Object.keys(OPTIONAL_LIMITS),
      ],
    },
  ],
  limits: {
    members: { match: { path: '/members/*' }, deny: true },
    'per-key': { key: 'header:x-key', rate: '1/1h' },
    ...OPTIONAL_LIMITS,
  },
};

describe('the response header of forward auth', () => {
  let app: ForwardAuthApp;
  before(async () => {
    app = await startInProcessWithForwardAuth(CONFIG);
  });
  after(() => app[Symbol.asyncDispose]());

  /** Sends a check, and returns the reply and the size of its header. */
  async function check(path: string, fields: Record<string, string>) {
    const lines = Object.entries({
      Host: 'localhost',
      'X-Forwarded-Method': 'GET',
      'X-Forwarded-Host': 'a.example',
      'X-Forwarded-Uri': '/',
      'X-Forwarded-For': '192.0.2.1',
      ...fields,
    }).map(([name, value]) => `${name}: ${value}\r\n`);
    await using connection = await HttpConnection.open(app.forwardAuthPort);
    let received = '';
    connection.socket.on('data', (chunk) => {
      received += chunk;
    });
    connection.write(`GET ${path} HTTP/1.1\r\n${lines.join('')}\r\n`);
    const reply = await connection.readReply('GET');
    const bytes = received.indexOf('\r\n\r\n') + '\r\n\r\n'.length;
    assert.ok(bytes > 50, 'the test has seen the header');
    return { reply, bytes };
  }

  const REQUESTS: Record<string, Record<string, string>> = {
    key: { 'X-Key': LONG },
    target: { 'X-Forwarded-Uri': `/${LONG}?${LONG}` },
    'request ID': { 'X-Request-Id': LONG, traceparent: LONG, tracestate: LONG },
    origin: { Origin: `https://${LONG}`, 'Access-Control-Request-Headers': LONG },
    'list of limits': { 'X-All': 'yes', Origin: `https://${'a'.repeat(290)}` },
  };
  for (const [name, fields] of Object.entries(REQUESTS)) {
    it(`fits for an allowed and a denied request with a long ${name}`, async () => {
      const allowed = await check(FOR_NGINX, { 'X-Key': name, ...fields });
      const denied = await check(FOR_NGINX, { 'X-Key': name, ...fields });

      assert.deepEqual([allowed.reply.status, denied.reply.status], [200, 403]);
      assert.ok(Math.max(allowed.bytes, denied.bytes) < NGINX_BUFFER_BYTES);
      assert.ok(denied.reply.header('retry-after'));
    });
  }

  it('fits for an invalid request', async () => {
    for (const name of ['X-Forwarded-Host', 'X-Forwarded-For', 'X-Original-URL']) {
      const { reply, bytes } = await check(FOR_NGINX, { 'X-Key': name, [name]: LONG });
      assert.equal(reply.status, 403, name);
      assert.ok(bytes < NGINX_BUFFER_BYTES, name);
    }
  });

  it('has the Location of a redirect only for other proxies than nginx', async () => {
    for (const target of ['/members/a', `/members/a?${LONG}`, `/members/${LONG}`]) {
      const fields = { 'X-Key': target, 'X-Forwarded-Uri': target };
      const { reply, bytes } = await check(FOR_NGINX, fields);
      assert.deepEqual([reply.status, reply.header('location')], [403, undefined]);
      assert.ok(bytes < NGINX_BUFFER_BYTES);

      const other = await check('/v1/check', { ...fields, 'X-Key': `other ${target}` });
      assert.equal(other.reply.header('location'), `https://join.example${target}`);
    }
  });
});
