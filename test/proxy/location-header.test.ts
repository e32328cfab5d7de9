/** What becomes of the Location header of an upstream, through a whole instance. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { request } from '../support/clients/http.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess } from '../support/instances/app.ts';
import type { Upstream } from '../support/stand-ins/upstream.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';

describe('the Location of an upstream', () => {
  let upstream: Upstream;
  let app: RunningApp;
  before(async () => {
    upstream = await startUpstream(({ headers }, response) => {
      response.writeHead(Number(headers['x-status']), { Location: String(headers['x-to']) }).end();
    });
    app = await startInProcess({
      upstreams: {
        app: { servers: [upstream.url], preserveHost: false },
        preserved: { servers: [upstream.url] },
      },
      routes: [
        { match: { path: '/preserved' }, upstream: 'preserved' },
        { match: { path: '/prefix' }, upstream: 'app', replacePrefix: '/v2' },
        { match: { path: '/host' }, upstream: 'app', requestHeaders: { set: { Host: 'a.test' } } },
        { upstream: 'app' },
      ],
    });
  });
  after(async () => {
    await app[Symbol.asyncDispose]();
    await upstream[Symbol.asyncDispose]();
  });

  async function received(
    location: string,
    { path = '/', host = `127.0.0.1:${app.port}`, status = 302 } = {},
  ): Promise<string | undefined> {
    const headers = { Host: host, 'X-To': location, 'X-Status': String(status) };
    return (await request({ port: app.port, path, headers })).header('location');
  }

  it('loses the origin of the server, and keeps the spelling of the rest', async () => {
    for (const rest of ['/', '/login?next=//a#b', '/ann%2Elee//x', '/.//evil.test', '/%2Fx']) {
      assert.equal(await received(upstream.url + rest), rest);
    }
    for (const status of [201, 202, 301, 303, 307, 308]) {
      assert.equal(await received(`${upstream.url.toUpperCase()}/a`, { status }), '/a');
    }
  });

  it('stays if the rest alone would lead elsewhere', async () => {
    for (const rest of ['', '?a', '#a', '?a/b', '//x', '/\\x', '\\x/a', '/\t/x', '/\t\t\\x']) {
      assert.equal(await received(upstream.url + rest), upstream.url + rest);
    }
  });

  it('stays if it has another origin, credentials or no origin', async () => {
    const { url } = upstream;
    for (const location of [
      `${url}1/a`,
      `${url}@evil.test/a`,
      `${url.replace('//', '//ann@')}/a`,
      `${url.replace('http', 'https')}/a`,
      'http://127.0.0.1/a',
      `/a?next=${url}/a`,
    ]) {
      assert.equal(await received(location), location);
    }
  });

  it('stays with preserveHost, replacePrefix or a Host of the route', async () => {
    for (const path of ['/preserved', '/prefix', '/host']) {
      assert.equal(await received(`${upstream.url}/a`, { path }), `${upstream.url}/a`, path);
    }
  });

  it('stays if the client has named the host of the server', async () => {
    const { host } = new URL(upstream.url);
    assert.equal(await received(`${upstream.url}/a`, { host }), `${upstream.url}/a`);
  });
});
