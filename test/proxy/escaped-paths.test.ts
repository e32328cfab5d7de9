/** The upstream gets `%2E` and `%7E` as they were received, unless that could evade a limit. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { request } from '../support/clients/http.ts';
import { startInProcess } from '../support/instances/app.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';

const UNCHANGED = [
  '/users/ann%2Elee',
  '/%7eann/a.b%2ec~?q=%2E',
  '/a%2Eb%2Ec%2Ed.json',
  '/%2Ehidden/a%252Eb',
  '/free/a%2Eb',
  '/files/a%2Eb',
  '/v1.0/%7Eann',
];

const CHANGED = {
  '//%61nn%2Elee': '/ann%2Elee',
  '/api/a%2Eb/%7E': '/v2.0/a%2Eb/%7E',
  '/x/%2E%2E/a%2Eb': '/a.b',
  '/x/y%2F%2E%2E%2Fa%7E': '/x/y%2F..%2Fa~',
  '/x/index.php%2E%2E/a': '/x/index.php../a',
  '/a.csv.x%2Ex%2Ex': '/a.csv.x.x.x',
  '/v1%2E0/a': '/v1.0/a',
  '/%7Ebob/a%2Eb': '/~bob/a%2Eb',
  '/ads%2Etxt': '/ads.txt',
  '/app%2Ecss': '/app.css',
  '/files/robots%2Etxt': '/files/robots.txt',
};

test('escaped dots and tildes are kept where that is safe', async () => {
  await using upstream = await startUpstream((req, res) => void res.end(req.url));
  await using app = await startInProcess({
    log: { access: 'off' },
    upstreams: { app: { servers: [upstream.url] } },
    routes: [
      { match: { path: '/api/*' }, upstream: 'app', replacePrefix: '/v2.0' },
      { match: { path: '/v1.0/*' }, upstream: 'app' },
      { match: { path: '/~bob/*' }, upstream: 'app' },
      { match: { path: '/files/{name}' }, upstream: 'app', limits: ['files'] },
      { match: { path: '/old/*' }, redirect: { to: 'https://new.test' } },
      { upstream: 'app', limits: ['pages', 'paths'] },
    ],
    limits: {
      files: { key: 'ip', rate: '100/1h', except: { 'param:name': 'robots.txt' } },
      paths: { key: 'path', rate: '9/1h', overrides: [{ key: '/ads.txt', rate: '999/1h' }] },
      pages: { key: 'ip', rate: '100/1h', except: { path: ['/*.css', '/free/*'] } },
    },
  });
  const get = (path: string) => request({ port: app.port, path });

  for (const path of UNCHANGED) assert.equal((await get(path)).text(), path);
  for (const [path, sent] of Object.entries(CHANGED)) assert.equal((await get(path)).text(), sent);
  assert.equal((await get('/old/a%2Eb')).header('location'), 'https://new.test/old/a%2Eb');
});
