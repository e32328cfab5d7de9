/** A redirect to another spelling of its own path neither loops nor hides a limit. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { request } from '../support/clients/http.ts';
import { startInProcess } from '../support/instances/app.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';

const OTHERS = { upstream: 'app' };
const MAX_STEPS = 4;

function redirect(path: string | readonly string[], to: string, host?: string | string[]): object {
  return { match: { host, path }, redirect: { to } };
}

async function start(routes: readonly object[], limits: object = {}) {
  const resources = new AsyncDisposableStack();
  const upstream = resources.use(await startUpstream());
  const upstreams = { app: { servers: [upstream.url] } };
  const config = { log: { access: 'off' }, upstreams, routes, limits };
  const { port } = resources.use(await startInProcess(config));

  return {
    port,
    /** Follows redirects, and returns the URL and the status of each request. */
    async follow(path: string, host = 'a.com'): Promise<string> {
      const steps: string[] = [];
      let url = new URL(path, `http://${host}`);
      while (steps.length < MAX_STEPS) {
        const reply = await request({ port, path: url.pathname, headers: { host: url.host } });
        steps.push(`${url.host}${url.pathname} ${reply.status}`);
        const location = reply.header('location');
        if (location === undefined) break;
        url = new URL(location, url);
      }
      return steps.join(', ');
    },
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  };
}

test('a redirect can add a slash, remove a slash, or change the case', async () => {
  await using gateway = await start([
    redirect('/app', '/app/'),
    { match: { path: '/app/*' }, upstream: 'app', replacePrefix: '/' },
    redirect('/about/', '/about'),
    redirect('/Docs', '/docs'),
    OTHERS,
  ]);
  assert.equal(await gateway.follow('/app'), 'a.com/app 308, a.com/app/ 200');
  assert.equal(await gateway.follow('/about/'), 'a.com/about/ 308, a.com/about 200');
  assert.equal(await gateway.follow('/Docs'), 'a.com/Docs 308, a.com/docs 200');
  assert.equal(await gateway.follow('/DOCS'), 'a.com/DOCS 200');
});

test('a later route with the same path gets the other spellings', async () => {
  const app = { match: { path: '/app' }, upstream: 'app' };
  await using gateway = await start([redirect('/app', '/app/'), app]);
  assert.equal(await gateway.follow('/app'), 'a.com/app 308, a.com/app/ 200');
});

test('other entries of the same route still match every spelling', async () => {
  await using gateway = await start([redirect(['/app', '/old'], '/app/'), OTHERS]);
  assert.equal(await gateway.follow('/app'), 'a.com/app 308, a.com/app/ 200');
  assert.equal(await gateway.follow('/Old/'), 'a.com/Old/ 308, a.com/app/ 200');
});

test('a redirect to a URL matches every spelling, except on the host of the URL', async () => {
  const hosts = ['old.com', 'new.com'];
  await using gateway = await start([redirect('/app', 'http://NEW.com/app/', hosts), OTHERS]);
  assert.equal(await gateway.follow('/app', 'new.com'), 'new.com/app 308, new.com/app/ 200');
  assert.equal(await gateway.follow('/app/', 'old.com'), 'old.com/app/ 308, new.com/app/ 200');
});

describe('a limit applies to format suffixes and front controllers behind a redirect', () => {
  const cases = {
    'to a path': { redirects: [redirect('/login', '/login/')], limited: '/login/' },
    'to a prefix': { redirects: [redirect('/login', '/login/')], limited: '/login/*' },
    'to another redirect': {
      redirects: [redirect('/login', '/Login'), redirect('/Login', '/Login/')],
      limited: '/Login/',
    },
  };
  for (const [name, { redirects, limited }] of Object.entries(cases)) {
    test(name, async () => {
      const login = { match: { path: limited }, upstream: 'app', limits: ['login'] };
      const limits = { login: { key: 'ip', rate: '1/1h' } };
      await using gateway = await start([...redirects, login, OTHERS], limits);
      const post = async (path: string) =>
        (await request({ port: gateway.port, method: 'POST', path })).status;

      assert.equal(await post('/Login/'), 200);
      for (const path of ['/login/', '/LOGIN', '/login.json', '/index.php/login/']) {
        assert.equal(await post(path), 429, path);
      }
      assert.equal(await post('/login'), 308);
      assert.equal(await post('/other.json'), 200);
    });
  }
});
