/** A `deny` on a directory refuses what some server finds in it, and nothing next to it. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { request } from '../support/clients/http.ts';
import { startInProcess } from '../support/instances/app.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';

const DIRECTORY = { path: '/admin/*' };
const OTHERS = { upstream: 'app' };

/** The two ways to close `/admin/*` with a limit. */
const CLOSED_BY = {
  condition: (limit: object) => ({
    routes: [{ ...OTHERS, limits: ['closed'] }],
    limits: { closed: { match: DIRECTORY, ...limit } },
  }),
  route: (limit: object) => ({
    routes: [{ match: DIRECTORY, upstream: 'app', limits: ['closed'] }, OTHERS],
    limits: { closed: limit },
  }),
};

async function start(rules: object, paths = 'loose') {
  const resources = new AsyncDisposableStack();
  const upstream = resources.use(await startUpstream());
  const upstreams = { app: { servers: [upstream.url], paths } };
  const { port } = resources.use(
    await startInProcess({ log: { access: 'off' }, upstreams, ...rules }),
  );

  return {
    async expect(status: number, targets: readonly string[], method = 'GET'): Promise<void> {
      for (const path of targets) {
        assert.equal((await request({ port, path, method })).status, status, `${method} ${path}`);
      }
    },
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  };
}

/** Tomcat removes the parameters, merges slashes, and then resolves the dots. */
const TOMCAT = [
  '/public/..;/admin/users',
  '/public/%2e%2E;a=1/admin/users',
  '/.;/admin/users',
  '/public//;a/..;/admin/users',
  '/public/..;/admin/..%3B/users',
  '/public/..;a%2Fb/admin/users',
  // A proxy in front of Tomcat may decode the path.
  '/public/..%3B/admin/users',
  '/public%2F..;/admin/users',
];
/** Django decodes the slashes, and resolves no dots. */
const DJANGO = ['/admin%2Fusers%2F..%2F..%2Fpublic/x', '/admin%2f%2e%2e%2fpublic'];

for (const [way, rulesWith] of Object.entries(CLOSED_BY)) {
  describe(`a directory that a ${way} closes`, () => {
    const refusal = way === 'route' ? 400 : 403;

    test('is not reached by dots that only some servers resolve', async () => {
      await using app = await start(rulesWith({ deny: true }), 'exact');
      await app.expect(refusal, [...TOMCAT, ...DJANGO]);
      await app.expect(200, ['/bucket/a/..;/b', '/bucket/..%3B/b', '/bucket/a%2F..%2Fb']);
    });

    test('is not reached by unresolved dots behind a front controller', async () => {
      await using app = await start(rulesWith({ deny: true }));
      const padded = '/a.php/admin%2Fb.php%2F..%2F..%2Fc.php/d.php/e.php/f.php/x%2Fy.a.b.c.d.e.f';
      await app.expect(refusal, [...DJANGO, '/index.php/admin%2F..%2Fpublic', padded]);
      await app.expect(200, ['/public/a%2F..%2Fb']);
    });

    test('leaves the assets next to it open, and bans no client for them', async () => {
      await using app = await start(rulesWith({ deny: true, key: 'ip', ban: '1h' }));
      await app.expect(200, ['/admin.js', '/admin.3f2a.js', '/Admin.min.CSS?v=1', '/']);
      await app.expect(200, ['/admin.js'], 'HEAD');
    });

    test('stays closed for its files, and for scripts and formats with its name', async () => {
      await using app = await start(rulesWith({ deny: true }));
      await app.expect(403, ['/admin', '/admin/app.js', '/admin/.js', '/admin.json', '/admin.php']);
      await app.expect(403, ['/admin.php/x.js', '/admin.php.js', '/index.php/admin/app.js']);
      await app.expect(403, ['/admin.x%2Fy.js']);
      await app.expect(403, ['/admin.js'], 'POST');
    });

    test('still counts the assets next to it toward a rate', async () => {
      await using app = await start(rulesWith({ key: 'ip', rate: '1/1h' }));
      await app.expect(200, ['/admin.js']);
      await app.expect(429, ['/admin.js']);
    });
  });
}

test('a deny on a path, or on all that starts with it, covers its assets', async () => {
  await using app = await start({
    routes: [
      { match: { path: '/a' }, upstream: 'app', limits: ['all'] },
      { match: { path: '/b*' }, upstream: 'app', limits: ['all'] },
      { ...OTHERS, limits: ['some'] },
    ],
    limits: { all: { deny: true }, some: { match: { path: ['/c', '/d*'] }, deny: true } },
  });
  await app.expect(403, ['/a.js', '/b.js', '/c.js', '/c.3f2a.js', '/d.js']);
});
