/**
 * The requests that protect HTTP/1.1, through both versions: upstream, limits and logs see the
 * same.
 */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import type { RequestEvent } from '../../../src/base/vocabulary/telemetry.ts';
import { readKeyPart } from '../../../src/config/keys/key-sources.ts';
import { UNLIMITED } from '../../../src/limiter/deciding/request-decision.ts';
import { rawRequest } from '../../support/clients/raw-http.ts';
import { FRAMES, headers, RawHttp2Client } from '../../support/clients/raw-http2.ts';
import type { CredentialKind } from '../../support/inputs/credential-spellings.ts';
import { CREDENTIAL_SPELLINGS } from '../../support/inputs/credential-spellings.ts';
import { LOGIN_SPELLINGS } from '../../support/inputs/path-spellings.ts';
import { bench, limit } from '../../support/instances/limiter.ts';
import type { ProxyOptions, RunningProxy } from '../../support/instances/proxy.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { limitSet } from '../../support/stand-ins/limit-set.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

interface Outcome {
  readonly status: number;
  readonly event: Partial<RequestEvent>;
  /** What the upstream received. */
  readonly request: Partial<Echoed> | undefined;
}

/** Sends requests without a body through both versions. */
class BothVersions {
  readonly #t: TestContext;
  readonly #gateway: RunningProxy;
  readonly #client: RawHttp2Client;
  #stream = -1;

  constructor(t: TestContext, gateway: RunningProxy, client: RawHttp2Client) {
    this.#t = t;
    this.#gateway = gateway;
    this.#client = client;
  }

  static async start(t: TestContext, options: ProxyOptions): Promise<BothVersions> {
    const gateway = await startProxyOnly(t, options);
    return new BothVersions(t, gateway, await RawHttp2Client.connect(t, gateway.port));
  }

  async http1(target: string, fields: readonly string[], host = 'h'): Promise<Outcome> {
    let text = `GET ${target} HTTP/1.1\r\nHost: ${host}\r\n`;
    for (let i = 0; i < fields.length; i += 2) text += `${fields[i]}: ${fields[i + 1]}\r\n`;
    const { status, body } = await rawRequest(this.#t, this.#gateway.port, `${text}\r\n`);
    return this.#outcome(status, body);
  }

  async http2(target: string, fields: readonly string[], host = 'h'): Promise<Outcome> {
    this.#stream += 2;
    const stream = this.#stream;
    const line = [':method', 'GET', ':scheme', 'http', ':path', target, ':authority', host];
    this.#client.send(
      headers(stream, [
        ...line,
        ...fields.map((text, i) => (i % 2 === 0 ? text.toLowerCase() : text)),
      ]),
    );
    const status = await this.#client.status(stream);
    const isDone = () =>
      this.#client.frames.some((frame) => frame.stream === stream && (frame.flags & 1) === 1);
    await eventually('the end of the response', isDone);
    const body = this.#client
      .ofType(FRAMES.data, stream)
      .map(({ payload }) => payload.toString('latin1'));
    return this.#outcome(status, body.join(''));
  }

  async #outcome(status: number, body: string): Promise<Outcome> {
    const { events } = this.#gateway;
    await eventually('the event', () => events.length === 1);
    const [event] = events.splice(0);
    assert.ok(event);
    const { route, outcome, path, error, keys, violated } = event;
    let request: Partial<Echoed> | undefined;
    if (status === 200) {
      const { method, url, rawHeaders, body: content } = JSON.parse(body) as Echoed;
      const fields = rawHeaders.map((text, i) => (i % 2 === 0 ? text.toLowerCase() : text));
      request = {
        method,
        url,
        body: content,
        rawHeaders: fields,
      };
    }
    return {
      status,
      event: { route, outcome, status: event.status, path, error, keys, violated },
      request,
    };
  }
}

describe('HTTP/2 requests have the same outcome as those of HTTP/1.1', {
  concurrency: true,
}, () => {
  test('with any spelling of a path or host', async (t) => {
    await using upstream = await startUpstream(echo);
    const seen: string[] = [];
    const limits = limitSet(({ path, host }) => {
      seen.push(`${host} ${path}`);
      return UNLIMITED;
    });
    const versions = await BothVersions.start(t, { servers: [upstream.url], limits });
    const targets = [
      ...LOGIN_SPELLINGS.limited,
      ...LOGIN_SPELLINGS.rejected,
      ...LOGIN_SPELLINGS.forwarded,
    ];
    for (const target of [...targets, '/a#b', '/%', '/%zz', '/%00', '/?#', '*']) {
      assert.deepEqual(await versions.http2(target, []), await versions.http1(target, []), target);
      const [first, second] = seen.splice(0);
      assert.equal(first, second);
    }
    for (const host of [
      'Example.com.:80',
      '[::1]:80',
      'a, b',
      'u@h',
      'h:x',
      'h/x',
      'h%2e',
      '[::1',
      '.',
    ]) {
      assert.deepEqual(
        await versions.http2('/', [], host),
        await versions.http1('/', [], host),
        host,
      );
      const [first, second] = seen.splice(0);
      assert.equal(first, second);
    }
  });

  test('with characters outside ASCII, which are escaped and counted that way', async (t) => {
    await using upstream = await startUpstream(echo);
    const seen: unknown[] = [];
    const limits = limitSet((request) => {
      seen.push([request.path, request.query('q')]);
      return UNLIMITED;
    });
    const versions = await BothVersions.start(t, { servers: [upstream.url], limits });
    const typed = Buffer.from('/café?q=café').toString('latin1');
    for (const target of [typed, '/caf%C3%A9?q=caf%C3%A9']) {
      for (const { request } of [
        await versions.http1(target, []),
        await versions.http2(target, []),
      ]) {
        assert.equal(request?.url, '/caf%C3%A9?q=caf%C3%A9');
      }
    }
    assert.deepEqual(seen, Array(4).fill(['/caf%c3%a9', 'café']));
  });

  test('rejected requests are logged with method and path', async (t) => {
    const { port, events } = await startProxyOnly(t, {});
    const client = await RawHttp2Client.connect(t, port);
    const line = (method: string, scheme: string) => [
      ':method',
      method,
      ':scheme',
      scheme,
      ':path',
      '/a?key=k',
    ];
    client.send(headers(1, line('post', 'http')));
    assert.equal(await client.status(1), 501);
    client.send(headers(3, line('POST', 'ftp')));
    await eventually('two events', () => events.length === 2);
    assert.deepEqual(
      events.map(({ method, path }) => `${method} ${path}`),
      ['post /a', 'POST /a'],
    );
  });

  for (const kind of Object.keys(CREDENTIAL_SPELLINGS) as CredentialKind[]) {
    test(`with any spelling of ${kind}`, async (t) => {
      await using upstream = await startUpstream(echo);
      const key = readKeyPart(kind);
      assert.ok('value' in key);
      const { set } = bench([limit({ key: [key.value], rates: [{ count: 1, windowMs: 60_000 }] })]);
      const versions = await BothVersions.start(t, { servers: [upstream.url], limits: set });
      for (const [i, { title, expected, request }] of CREDENTIAL_SPELLINGS[kind].entries()) {
        const { query, headers: fields } = request(`k3y${i}x`, `other${i}`);
        // HTTP/2 has no Connection field.
        if (fields.includes('Connection')) continue;
        const [first, second] = [
          await versions.http1(`/${query}`, fields),
          await versions.http2(`/${query}`, fields),
        ];
        if (expected === 'counted')
          assert.deepEqual([first.status, second.status], [200, 429], title);
        else if (expected === 'bad-request')
          assert.deepEqual([first.status, second.status], [400, 400], title);
        else
          assert.doesNotMatch(JSON.stringify(second.request ?? {}), new RegExp(`k3y${i}x`), title);
      }
    });
  }

  test('with fields that proxies remove or add', async (t) => {
    await using upstream = await startUpstream(echo);
    const versions = await BothVersions.start(t, { servers: [upstream.url] });
    for (const fields of [
      ['X-Forwarded-For', '192.0.2.1', 'X-Real-IP', '192.0.2.1', 'Forwarded', 'for=192.0.2.1'],
      ['X_Forwarded_For', '192.0.2.1', 'X-Forwarded-Proto', 'https', 'X-Forwarded-Host', 'other'],
      [
        'Proxy-Authorization',
        'x',
        'Proxy',
        'http://other',
        'HTTP2-Settings',
        'x',
        'TE',
        'trailers',
      ],
      ['Expect', '100-continue', 'Max-Forwards', '3', 'Trailer', 'x'],
      ['Expect', 'something'],
      ['Expect', ''],
      ['Content-Length', '0'],
      ['Cookie', 'a=1', 'X', 'y', 'X', 'z', 'x', ''],
    ]) {
      assert.deepEqual(
        await versions.http2('/', fields),
        await versions.http1('/', fields),
        fields.join(),
      );
    }
  });
});
