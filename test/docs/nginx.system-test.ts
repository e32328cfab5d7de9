/** Runs the documented recipes for nginx in a real nginx, on a site with files and scripts. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { after, before, describe, it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { readRecipe } from '../support/docs/markdown.ts';
import type { ForwardAuthApp } from '../support/instances/app.ts';
import { startInProcessWithForwardAuth } from '../support/instances/app.ts';
import { freePort } from '../support/machine/free-port.ts';
import type { Nginx } from '../support/servers/nginx.ts';
import { startNginx } from '../support/servers/nginx.ts';
import { startIssuer } from '../support/stand-ins/issuer.ts';
import type { Upstream } from '../support/stand-ins/upstream.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';

const GUIDE = 'docs/guides/keep-your-proxy.md';

const FILES = {
  'site/index.html': 'home',
  'site/app.js': 'script',
  'site/blog/index.html': 'blog',
  'site/private/notes.txt': 'notes',
  'site/staff/plan.txt': 'plan',
  passwords: 'ada:{PLAIN}secret\n',
};

/** The headers in which a client can name another host or path. */
const FORGED = {
  'X-Forwarded-Host': 'forged.example',
  Forwarded: 'host=forged.example',
  'X-Original-URL': '/forged',
  'X-Original-URI': '/forged',
  'X-Rewrite-URL': '/forged',
};

/** With forward auth, Sluice never sees the client's values of the additional headers. */
const FORGED_IN_CHECK = { ...FORGED, 'X-Forwarded-Uri': '/forged', 'X-Forwarded-Method': 'forged' };

let application: Upstream;
let sluice: ForwardAuthApp;

before(async () => {
  application = await startUpstream(({ url, headers }, response) => {
    if (url === '/busy.php') response.statusCode = 429;
    response.end(JSON.stringify(headers));
  });
  sluice = await startInProcessWithForwardAuth({
    trustedProxies: ['127.0.0.1'],
    upstreams: { app: { servers: [application.url] } },
    routes: [{ upstream: 'app', limits: ['per-page', 'closed', 'bots'] }],
    limits: {
      'per-page': { key: 'path', rate: '2/1h' },
      closed: { match: { path: '/closed' }, deny: true },
      bots: { match: { 'header:x-bot': 'yes' }, deny: true },
    },
  });
});
after(async () => {
  await sluice[Symbol.asyncDispose]();
  await application[Symbol.asyncDispose]();
});

/** Returns the recipe for forward auth, with the addresses of this test. */
function forwardAuth(checksPort: number): string {
  return readRecipe('nginx', GUIDE, 'nginx')
    .replace('127.0.0.1:9089', `127.0.0.1:${checksPort}`)
    .replace('http://127.0.0.1:3000', application.url);
}

/** Applies the section "Allow requests while Sluice is down" to a recipe. */
function failingOpen(recipe: string): string {
  const location = readRecipe('Allow requests while Sluice is down', GUIDE, 'nginx');
  return recipe
    .replace('internal;', 'internal; error_page 502 504 = @unchecked;')
    .replace('location @denied', `${location} location @denied`);
}

/** Starts a site that has a recipe for forward auth merged into its `server` block. */
function startSite(recipe: string): Promise<Nginx> {
  const site = `
    root site;
    index index.html;
    location ~ \\.php$ { proxy_pass ${application.url}; }
    location /shop/ { try_files $uri /index.php; }
    location /secret/ { deny all; }
    location /staff/ {
      satisfy any; allow 192.0.2.1; deny all; auth_basic staff; auth_basic_user_file passwords;
      auth_request off;
    }`;
  const merged = recipe
    .replace(`proxy_pass ${application.url};`, 'try_files $uri $uri/ /index.html;')
    .replace('listen 80;', `listen 80; ${site}`);
  return startNginx(merged, FILES);
}

describe('forward auth on an ordinary site', () => {
  let site: Nginx;
  before(async () => {
    site = await startSite(forwardAuth(sluice.forwardAuthPort));
  });
  after(() => site[Symbol.asyncDispose]());

  const pages = {
    'a file': '/app.js',
    'an index': '/blog/',
    'the fallback of try_files': '/orders/7',
    'a script': '/login.php',
    'a script behind try_files': '/shop/cart',
  };
  for (const [title, path] of Object.entries(pages)) {
    it(`counts a request for ${title} once, and reports the quota`, async () => {
      for (const [status, left] of [
        [200, 1],
        [200, 0],
        [429, 0],
      ]) {
        const reply = await request({ port: site.port, path });
        assert.equal(reply.status, status);
        assert.match(reply.header('ratelimit') ?? '', RegExp(`^"per-page";a=${left};w=\\d+$`));
        assert.equal(reply.header('ratelimit-policy'), '"per-page";q=2;w=3600');
        assert.equal(reply.header('retry-after') !== undefined, status === 429);
      }
    });
  }

  it('keeps a 403 of nginx itself', async () => {
    for (const path of ['/private/', '/secret/key']) {
      assert.equal((await request({ port: site.port, path })).status, 403, path);
    }
  });

  it('answers a denial without Retry-After like any other denial', async () => {
    assert.equal((await request({ port: site.port, path: '/closed' })).status, 429);
  });

  it('promises no quota on a 429 of the application', async () => {
    const reply = await request({ port: site.port, path: '/busy.php' });
    assert.deepEqual([reply.status, reply.header('ratelimit')], [429, undefined]);
  });

  it('still asks for the password of a location with satisfy any', async () => {
    const page = { port: site.port, path: '/staff/plan.txt' };
    assert.equal((await request(page)).status, 401);
    const headers = { Authorization: `Basic ${btoa('ada:secret')}` };
    assert.equal((await request({ ...page, headers })).text(), 'plan');
  });
});

describe('forward auth on a site whose directives the check could inherit', () => {
  const directives = [
    'proxy_cache_path cache keys_zone=site:1m; proxy_cache site; proxy_cache_valid 200 10m;',
    'proxy_pass_request_headers off;',
    'proxy_method POST;',
    'proxy_hide_header Retry-After;',
  ];
  for (const [i, directive] of directives.entries()) {
    it(`applies all rules despite ${directive}`, async () => {
      await using site = await startSite(directive + forwardAuth(sluice.forwardAuthPort));
      const page = { port: site.port, path: `/inherited/${i}` };

      assert.equal((await request(page)).status, 200);
      assert.equal((await request({ ...page, headers: { 'X-Bot': 'yes' } })).status, 429);
      assert.equal((await request(page)).status, 200);
      assert.ok((await request(page)).header('retry-after'));
    });
  }

  it('leaves the size of an upload to its location', async () => {
    const location = `location /big { client_max_body_size 4k; proxy_pass ${application.url}/; }`;
    const recipe = forwardAuth(sluice.forwardAuthPort).replace('listen 80;', `$& ${location}`);
    await using site = await startSite(`client_max_body_size 1k; ${recipe}`);
    const upload = { port: site.port, method: 'POST', body: 'x'.repeat(2000) };

    assert.equal((await request({ ...upload, path: '/big' })).status, 200);
    assert.equal((await request({ ...upload, path: '/form.php' })).status, 413);
  });
});

describe('forward auth on a site that rewrites or returns in its server block', () => {
  const directives = {
    'a front controller': 'if (!-e $request_filename) { rewrite ^(.*)$ /index.php?q=$1 last; }',
    'a trailing slash': 'rewrite ^([^.]*[^/])$ $1/;',
    'pages for phones': 'if ($http_user_agent ~* mobile) { rewrite ^(.*)$ /m$1.php; }',
    'a return for unknown paths': 'if ($uri !~ ^/(closed|rewritten|index)) { return 204; }',
    try_files: 'try_files $uri /index.php;',
  };
  for (const [i, [title, directive]] of Object.entries(directives).entries()) {
    it(`checks the path of the client once, despite ${title}`, async () => {
      const recipe = forwardAuth(sluice.forwardAuthPort);
      await using site = await startSite(recipe.replace('location / {', (to) => directive + to));
      const headers = { 'User-Agent': 'Mobile' };
      const get = (path: string) => request({ port: site.port, path, headers });

      assert.equal((await get('/closed')).status, 429);
      for (const status of [200, 200, 429]) {
        assert.equal((await get(`/rewritten/${i}`)).status, status);
      }
      assert.equal((await get(`/rewritten/${i}/other`)).status, 200);
      assert.equal((await get('/_sluice')).status, 404);
    });
  }
});

describe('forward auth while Sluice cannot decide', () => {
  it('answers tokens with a 503 while their issuer is down, and still throttles', async () => {
    await using issuer = await startIssuer();
    issuer.works = false;
    await using waiting = await startInProcessWithForwardAuth({
      jwt: issuer.jwt,
      routes: [{ respond: {}, limits: ['per-user'] }],
      limits: { 'per-user': { key: 'jwt:sub|ip', rate: '1/1h' } },
    });
    await using site = await startSite(failingOpen(forwardAuth(waiting.forwardAuthPort)));

    const headers = { Authorization: `Bearer ${await issuer.sign()}` };
    const refused = await request({ port: site.port, headers });
    assert.deepEqual([refused.status, refused.header('retry-after')], [503, '1']);
    assert.equal(refused.header('content-type'), 'application/problem+json');
    assert.equal(JSON.parse(refused.text()).status, 503);

    await request({ port: site.port });
    const forged = { 'Sluice-Status': '503' };
    assert.equal((await request({ port: site.port, headers: forged })).status, 429);
  });

  it('passes on the 503 of an overloaded listener', async () => {
    await using overloaded = await startUpstream((_request, response) => {
      response.writeHead(503, { 'Retry-After': '1' }).end();
    });
    const port = Number(new URL(overloaded.url).port);
    await using site = await startSite(failingOpen(forwardAuth(port)));

    const refused = await request({ port: site.port });
    assert.deepEqual([refused.status, refused.header('retry-after')], [503, '1']);
  });
});

describe('forward auth while Sluice is down', () => {
  it('answers with a 500', async () => {
    await using site = await startSite(forwardAuth(await freePort()));
    assert.equal((await request({ port: site.port })).status, 500);
  });

  it('can allow requests, each in its own location', async () => {
    await using site = await startSite(failingOpen(forwardAuth(await freePort())));
    const get = (path: string) => request({ port: site.port, path });

    assert.equal((await get('/app.js')).text(), 'script');
    assert.equal((await get('/orders/7')).text(), 'home');
    assert.match((await get('/shop/cart')).text(), /"host"/);
    assert.equal((await get('/private/')).status, 403);
  });

  it('throttles with the same configuration while Sluice is up', async () => {
    await using site = await startSite(failingOpen(forwardAuth(sluice.forwardAuthPort)));
    for (const status of [200, 200, 429]) {
      assert.equal((await request({ port: site.port, path: '/orders/8' })).status, status);
    }
  });
});

describe('a host or path that a client forges in a header', () => {
  const websiteLocation = (): string =>
    readRecipe('1. Watch your traffic in shadow mode', 'docs/guides/protect-a-website.md', 'nginx');

  /** Asserts what the application receives through nginx with this `http` block. */
  async function assertReplaced(
    http: string,
    host: string,
    path: string,
    forged: Readonly<Record<string, string>> = FORGED,
  ): Promise<void> {
    await using nginx = await startNginx(http);
    const headers = { Host: host, ...forged };
    const received = (await request({ port: nginx.port, path, headers })).text();
    assert.doesNotMatch(received, /forged/);
    assert.equal(JSON.parse(received)['x-forwarded-host'], host);
  }

  it('does not pass the recipe for a website', async () => {
    const location = websiteLocation().replace('http://127.0.0.1:8080', sluice.url);
    await assertReplaced(`server { listen 80; ${location} }`, 'example.com:8443', '/website');
  });

  it('does not pass the recipe for an API', async () => {
    const guide = 'docs/guides/roll-out-a-limit-behind-nginx.md';
    const recipe = readRecipe('4. Switch nginx to Sluice', guide, 'nginx');
    const location = recipe.replace('http://127.0.0.1:8080', sluice.url);
    await assertReplaced(`server { listen 80; ${location} }`, 'example.com:8443', '/website');
  });

  it('does not pass the recipe for forward auth', async () => {
    // A running Sluice would deny the request for its X-Original-URL.
    const recipe = failingOpen(forwardAuth(await freePort()));
    await assertReplaced(recipe, 'example.com', '/', FORGED_IN_CHECK);
  });

  for (const protocol of ['fastcgi', 'uwsgi']) {
    it(`does not pass the parameters for ${protocol}_pass`, async () => {
      let received = '';
      const port = await freePort();
      await using recorder = createServer((socket) => {
        socket.once('data', (bytes) => {
          received = bytes.toString('latin1');
          socket.destroy();
        });
      });
      await once(recorder.listen(port, '127.0.0.1'), 'listening');
      const params = readRecipe('Existing sites', GUIDE, 'nginx').replaceAll('fastcgi', protocol);
      const location = `location / { ${protocol}_pass 127.0.0.1:${port}; ${params} }`;
      // Sluice is down, so only the parameters keep the headers from the application.
      const recipe = failingOpen(forwardAuth(await freePort()));
      await using nginx = await startNginx(recipe.replace(/location \/ \{[^}]*\}/, () => location));

      const customer = { 'X-Customer-Id': 'forged', 'X-Customer-Team': 'forged' };
      const headers = { Host: 'example.com', ...FORGED_IN_CHECK, ...customer };
      await request({ port: nginx.port, headers });
      assert.match(received, /HTTP_X_FORWARDED_HOST.{0,2}example\.com/s);
      // Some frameworks would take even an empty value for the path.
      assert.doesNotMatch(received, /forged|HTTP_X_ORIGINAL|HTTP_X_REWRITE|_URI|_METHOD/);
    });
  }
});
