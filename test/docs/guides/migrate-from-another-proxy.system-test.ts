/**
 * Sends the same requests to a real nginx or Traefik and to Sluice, each with its configuration
 * from the guide to migrating. The tests slow all rates down, so that only the bursts pass.
 * Kong does not run here, so its expected counts come from its documentation.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { parse, stringify } from 'yaml';
import { request } from '../../support/clients/http.ts';
import { readRecipe } from '../../support/docs/markdown.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import type { Nginx } from '../../support/servers/nginx.ts';
import { startNginx } from '../../support/servers/nginx.ts';
import { startReadyServer } from '../../support/servers/ready-server.ts';
import { requireServer } from '../../support/servers/servers.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';

const GUIDE = 'docs/guides/migrate-from-another-proxy.md';
const HOSTS = ['www.example.com', 'api.example.com'];
/** More requests than any burst in the guide allows. */
const MAX_REQUESTS = 200;
/** The default of `limit-burst-multiplier` in ingress-nginx. */
const BURST_MULTIPLIER = 5;

interface Proxy extends AsyncDisposable {
  readonly port: number;
}

let application: Upstream;
before(async () => {
  application = await startUpstream((_request, response) => {
    response.end();
  });
});
after(() => application[Symbol.asyncDispose]());

/** Starts Sluice with a route for each host, and with the limit `per-client` of a recipe. */
function startSluice(recipe: string): Promise<RunningApp> {
  const { limits } = parse(recipe.replace(/rate: \w+\/\w+/, 'rate: 1/1d')) as { limits: object };
  return startInProcess({
    upstreams: { app: { servers: [application.url] } },
    routes: HOSTS.map((host) => ({
      name: host,
      match: { host },
      upstream: 'app',
      limits: ['per-client'],
    })),
    limits,
  });
}

/** Starts Sluice with the routes and limits of a recipe, whose windows become days. */
function startRoutes(recipe: string): Promise<RunningApp> {
  const slow = recipe.replaceAll(/\/1[sm]\b/g, '/1d').replaceAll('/1h', '/2d');
  const { routes, limits } = parse(slow) as { routes: object[]; limits: object };
  return startInProcess({ upstreams: { app: { servers: [application.url] } }, routes, limits });
}

/** Starts nginx with directives that end in a `location`, and with the lowest rate that it has. */
function startSlowNginx(directives: string): Promise<Nginx> {
  const http = directives
    .replace(/rate=\w+\/\w/, 'rate=1r/m')
    .replaceAll('http://search', application.url)
    .replace(/^location.*/m, 'server { listen 80; $& }');
  return startNginx(http);
}

/** Starts Traefik with a router for each host. All routers use the same middleware. */
async function startTraefik(middleware: string): Promise<Proxy> {
  const program = requireServer('traefik');
  const routers = HOSTS.map((host, index) => [
    `router-${index}`,
    { rule: `Host(\`${host}\`)`, service: 'app', middlewares: ['limit'] },
  ]);
  const http = {
    routers: { ...Object.fromEntries(routers), ready: { rule: 'Path(`/ready`)', service: 'app' } },
    middlewares: { limit: parse(middleware.replace(/period: \w+/, 'period: 2400h')) },
    services: { app: { loadBalancer: { servers: [{ url: application.url }] } } },
  };
  const dir = temporaryFolder('traefik');
  writeFileSync(join(dir, 'dynamic.yaml'), stringify({ http }));

  const port = await freePort();
  const server = await startReadyServer({
    name: 'Traefik',
    program,
    args: [
      `--entryPoints.web.address=127.0.0.1:${port}`,
      '--providers.file.filename=dynamic.yaml',
      '--global.checkNewVersion=false',
    ],
    dir,
    ready: async () => (await request({ port, path: '/ready' })).status === 200,
  });
  return { ...server, port };
}

/** Returns how many requests pass before the first 429. */
async function measureBurst({ port }: Proxy, path: string, host = 'example.com'): Promise<number> {
  let passed = 0;
  while (passed < MAX_REQUESTS) {
    const { status } = await request({ port, path, headers: { Host: host } });
    if (status === 429) break;
    assert.equal(status, 200);
    passed++;
  }
  return passed;
}

/** Returns, for one host after the other, how many requests pass before the first 429. */
async function measureBursts(proxy: Proxy): Promise<number[]> {
  const bursts: number[] = [];
  for (const host of HOSTS) bursts.push(await measureBurst(proxy, '/search/', host));
  return bursts;
}

/** Follows the guide's instruction for a limit that has no burst in the other proxy. */
function withBurstOfOne(recipe: string): string {
  return recipe.replace(/burst: \d+/, 'burst: 1');
}

describe('a limit that is translated from nginx', () => {
  const original = readRecipe('nginx', GUIDE, 'nginx');
  const translated = readRecipe('nginx', GUIDE, 'yaml partial');

  it('allows the same burst, for all hosts together', async () => {
    await using nginx = await startSlowNginx(original);
    await using sluice = await startSluice(translated);
    assert.deepEqual(await measureBursts(nginx), [21, 0]);
    assert.deepEqual(await measureBursts(sluice), [21, 0]);
  });

  it('allows one request if the original has no burst', async () => {
    await using nginx = await startSlowNginx(original.replace(/ burst=\d+ nodelay/, ''));
    await using sluice = await startSluice(withBurstOfOne(translated));
    assert.deepEqual(await measureBursts(nginx), [1, 0]);
    assert.deepEqual(await measureBursts(sluice), [1, 0]);
  });

  it('has two counters where one zone has two bursts', async () => {
    const login =
      'location /login/ { limit_req zone=one burst=5 nodelay; proxy_pass http://search; }';
    await using nginx = await startSlowNginx(original.replace(/^location/m, `${login} $&`));
    await using sluice = await startRoutes(
      readRecipe('One zone with two bursts', GUIDE, 'yaml partial'),
    );

    assert.equal(await measureBurst(nginx, '/search/'), 21);
    assert.equal(await measureBurst(nginx, '/login/'), 0);
    assert.equal(await measureBurst(sluice, '/search/'), 21);
    assert.equal(await measureBurst(sluice, '/login/'), 6);
  });
});

describe('a limit that is translated from Kong', () => {
  it('counts each route separately, with all paths that start with its prefix', async () => {
    await using sluice = await startRoutes(
      readRecipe('Plugins on routes and services', GUIDE, 'yaml partial'),
    );

    assert.equal(await measureBurst(sluice, '/orders'), 10);
    assert.equal(await measureBurst(sluice, '/users/7'), 10);
    assert.equal(await measureBurst(sluice, '/orders/7'), 0);
    assert.equal(await measureBurst(sluice, '/orders-archive'), 0);
  });
});

describe('a limit that is translated from ingress-nginx', () => {
  it('allows the same burst as the directive that the controller generates', async () => {
    const ingress = readRecipe('ingress-nginx', GUIDE, 'yaml other');
    const translated = readRecipe('ingress-nginx', GUIDE, 'yaml partial');
    const perMinute = Number(/limit-rpm: "(\d+)"/.exec(ingress)?.[1]);
    assert.ok(translated.includes(`rate: ${perMinute}/1m`));

    // The controller writes `limit_req zone=… burst=… nodelay`, as the section on nginx does.
    const burst = `burst=${perMinute * BURST_MULTIPLIER}`;
    const generated = readRecipe('nginx', GUIDE, 'nginx').replace(/burst=\d+/, burst);
    await using nginx = await startSlowNginx(generated);
    await using sluice = await startSluice(translated);
    assert.deepEqual(await measureBursts(nginx), [51, 0]);
    assert.deepEqual(await measureBursts(sluice), [51, 0]);
  });
});

describe('a limit that is translated from Traefik', () => {
  const original = readRecipe('Traefik', GUIDE, 'yaml other');
  const translated = readRecipe('Traefik', GUIDE, 'yaml partial');

  it('allows the same burst, for each router separately', async () => {
    await using traefik = await startTraefik(original);
    await using sluice = await startSluice(translated);
    assert.deepEqual(await measureBursts(traefik), [50, 50]);
    assert.deepEqual(await measureBursts(sluice), [50, 50]);
  });

  it('allows one request if the original has no burst', async () => {
    await using traefik = await startTraefik(original.replace(/, burst: \d+/, ''));
    await using sluice = await startSluice(withBurstOfOne(translated));
    assert.deepEqual(await measureBursts(traefik), [1, 1]);
    assert.deepEqual(await measureBursts(sluice), [1, 1]);
  });
});
