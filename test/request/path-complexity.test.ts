/** A long path gets a 400 only if its readings are too expensive. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decideForProxy } from '../../src/extensions/forward-auth/forward-auth.ts';
import { Router } from '../../src/proxy/router.ts';
import { rawRequest } from '../support/clients/raw-http.ts';
import { original } from '../support/inputs/original-request.ts';
import { route, startProxyOnly } from '../support/instances/proxy.ts';
import type { Echoed } from '../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../support/stand-ins/upstream.ts';

/** Returns a path of exactly `length` characters, which repeats `piece` before its `end`. */
function pathOf(length: number, piece: string, end = ''): string {
  const room = length - '/v'.length - end.length;
  return `/v${piece.repeat(room / piece.length).padStart(room, 'v')}${end}`;
}

function get(target: string): string {
  return `GET ${target} HTTP/1.1\r\nHost: h\r\n\r\n`;
}

const ESCAPED_URL = encodeURIComponent('https://a.example.com/.well-known/go.php?v=1...2&next=');

const ACCEPTED = {
  'a JWT': pathOf(15_000, 'eyJh-_', '.eyJzdWIi.c2ln'),
  'an escaped URL': pathOf(8_192, ESCAPED_URL),
  'a file name in Chinese': pathOf(8_192, encodeURIComponent('年度报告'), '.v1.2.tar.gz'),
  'coordinates with commas': pathOf(8_192, '13.38886,52.51703,'),
  'coordinates with semicolons': pathOf(8_192, '13.38886,52.51703;', '.json'),
  'coordinates with escaped bars': pathOf(8_192, '13.38886,52.51703%7C'),
  '400 coordinates for OSRM': `/route/v1/driving/${Array(400).fill('13.388860,52.517037').join(';')}`,
  'a percent-encoded polyline': pathOf(8_192, encodeURIComponent('ofp_Ik?\\vpA|@')),
  'four dots, semicolons and escapes': pathOf(15_000, 'a', '.a.b%20;c'),
  'an escaped dot segment': pathOf(512, 'a', '%2F..%2Fa.png'),
  'a long query': `/a%2F..%2Fb?q=${'%2F..'.repeat(3_000)}`,
};

const REFUSED = {
  'five dots, semicolons and escapes': pathOf(8_193, 'a', '.a.b.c%20;d'),
  'characters that grow when they are escaped': pathOf(3_000, '{'),
  'an escaped dot segment': pathOf(513, 'a', '%2F..%2Fa.png'),
  'a dot segment in another spelling': pathOf(180, '{', '\\%2e'),
  'a dot segment with parameters': pathOf(513, 'a', '/..;/a'),
  'a dot segment after a script': pathOf(513, 'a', '/a.PHP../b'),
  'a dot segment before a format': pathOf(513, 'a', '%2F..json'),
};

test('long paths of honest clients reach the upstream unchanged', async (t) => {
  await using upstream = await startUpstream(echo);
  const { port } = await startProxyOnly(t, { servers: [upstream.url] });

  for (const [name, path] of Object.entries(ACCEPTED)) {
    const { status, body } = await rawRequest(t, port, get(path));
    assert.equal(status, 200, name);
    assert.equal((JSON.parse(body) as Echoed).url, path, name);
  }

  const withOrdinaryDots = await rawRequest(t, port, get(pathOf(8_192, 'a', '/./b/../c')));
  assert.equal(withOrdinaryDots.status, 200);
});

test('a path whose readings are too expensive gets a 400 that says why', async (t) => {
  const { port } = await startProxyOnly(t, {});
  const router = new Router([route()]);

  for (const [name, path] of Object.entries(REFUSED)) {
    const { status, body } = await rawRequest(t, port, get(path));
    assert.deepEqual([status, JSON.parse(body).code], [400, 'path_too_complex'], name);

    const { response } = await decideForProxy(router, original({ uri: path }));
    assert.equal(response?.status, 400, name);
    assert.match(response.detail, /^The path is too long/, name);
  }
});
