/** Errors, reload reports, the log and the admin API never show the password or query of a URL. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: ${NAME} is the notation of files
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import type { Config } from '../../../src/config/config.ts';
import { formatConfigError } from '../../../src/config/config-errors.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { diffConfigs, planReload } from '../../../src/config/reload/plan-reload.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';

const SECRET = 'hunter2';
const RESPOND = 'routes: [{ respond: { status: 200 } }]\n';

const jwtWith = (url: string): string => `jwt: { jwks: "${url}", issuer: a, audience: a }\n`;
const withJwks = (url: string): string => RESPOND + jwtWith(url);
const withOtherJwks = (url: string): string =>
  `${RESPOND}jwt: { jwks: "https://a/k", issuer: a, audience: a, ` +
  `otherIssuers: { b: { jwks: "${url}", issuer: b, audience: a } } }`;
const withServer = (url: string): string =>
  `routes: [{ upstream: a }]\nupstreams: { a: { servers: ["${url}"] } }`;
const withRedirect = (url: string): string =>
  `routes: [{ name: r, match: { path: /r }, redirect: { to: "${url}" } }]`;
const withHealthCheck = (path: string): string =>
  'routes: [{ upstream: a }]\n' +
  `upstreams: { a: { servers: ["http://a"], healthCheck: { path: "${path}" } } }`;

/** Each function returns a file in which one setting has the URL. */
const FILES: Readonly<Record<string, (url: string) => string>> = {
  'jwt.jwks': withJwks,
  'jwt.otherIssuers': withOtherJwks,
  'redirect.to': withRedirect,
  upstreams: withServer,
  'healthCheck.path': withHealthCheck,
  'redis.url': (url) => `${RESPOND}redis: { url: "${url}" }`,
  'redis.sentinel': (url) => `${RESPOND}redis: { sentinel: { name: a, nodes: ["${url}"] } }`,
  'etcd.endpoints': (url) => `${RESPOND}etcd: { endpoints: ["${url}"], keyPrefix: a }`,
  'tracing.endpoint': (url) => `${RESPOND}tracing: { endpoint: "${url}" }`,
  'xds.server': (url) => `${RESPOND}rateLimitService: { xds: { server: "${url}" } }`,
  'a key that lacks the space after its colon': (url) => `${RESPOND}tracing: { "endpoint:${url}" }`,
};

/** Returns the errors of a file, or its warnings if it is valid. */
function reportOf(text: string): string {
  const result = loadConfig(text, 'f', { HOST: 'a:0' });
  return ('errors' in result ? result.errors : result.warnings).map(formatConfigError).join('\n');
}

function configOf(text: string): Config {
  const result = loadConfig(text, 'f', {});
  assert.ok('config' in result, reportOf(text));
  return result.config;
}

describe('no error or warning has the secret of a URL', () => {
  const urls = [
    `http://bob:${SECRET}@a`,
    `http://a/keys?sig=${SECRET}`,
    `http://a/keys?user=bob@example.com&sig=${SECRET}`,
    `http://bob:${SECRET}?${SECRET}@a`,
    `http://bob:${SECRET}/${SECRET} ${SECRET}@a`,
    `htp://bob:${SECRET.repeat(20)}@a`,
    `a/keys?sig=${SECRET}`,
    `unix://bob:${SECRET}@/run/a.sock`,
    `http://bob:${SECRET}@\${HOST}`,
    `http://bob:${SECRET.repeat(20)}@\${HOST}`,
    `http://\${HOST}/ keys?sig=${SECRET}`,
  ];
  for (const [setting, fileWith] of Object.entries(FILES)) {
    it(`in ${setting}`, () => {
      for (const url of urls) assert.doesNotMatch(reportOf(fileWith(url)), /hunter/, url);
    });
  }

  it('if YAML splits an unquoted jwks URL at a comma', () => {
    const jwt = `jwt: { jwks: https://a/k?sig=a,${SECRET}, issuer: a, audience: a }`;
    assert.match(reportOf(RESPOND + jwt), /^f:2:32: unknown key \(/);
  });
});

it('a Unix socket has no credentials or query, but its path may contain an @', () => {
  const reportFor = (socket: string): string => reportOf(withServer(socket));
  for (const socket of [`unix://bob:${SECRET}@a/run/a.sock`, `unix:/run/a.sock?key=${SECRET}`]) {
    assert.match(reportFor(socket), /is not the address of a Unix socket/);
  }
  for (const socket of ['unix:/run/app@1.sock', 'unix:///run/app@1.sock']) {
    assert.equal(reportFor(socket), '');
  }
});

it('the error for an invalid path of a health check does not show its query', () => {
  assert.match(reportOf(withHealthCheck(`up?${SECRET}`)), /"up\?\*\*\*" is not a valid request/);
});

describe('a jwks URL', () => {
  it('is rejected if it has credentials, because it could never be loaded', () => {
    for (const fileWith of [withJwks, withOtherJwks]) {
      for (const credentials of [`bob:${SECRET}`, `:${SECRET}`, SECRET]) {
        assert.match(reportOf(fileWith(`https://${credentials}@a/k`)), /the URL has credentials/);
      }
    }
  });

  it('may have a query, and an @ after its host', () => {
    const url = 'https://a/@tenant/keys?user=bob@example.com';
    assert.equal(configOf(withJwks(url)).jwt?.jwks, url);
  });
});

describe('a reload', () => {
  for (const [fileWith, before, after, expected] of [
    [withJwks, 'https://a/k?old', 'https://a/k?new', 'jwt.jwks changed'],
    [withJwks, 'https://a/k?old', 'https://b/k?new', 'jwt.jwks https://a/k?*** → https://b/k?***'],
    [withJwks, 'https://a/k', 'https://b/k', 'jwt.jwks https://a/k → https://b/k'],
    [withOtherJwks, 'https://b/k?old', 'https://b/k?new', 'jwt.otherIssuer b: jwks changed'],
    [withRedirect, '/a?old', '/a?new', 'route r: redirect.to changed'],
    [withRedirect, 'https://u:old@a', 'https://u:new@a', 'route r: redirect.to changed'],
    [withRedirect, '/a', 'https://u:new@a', 'route r: redirect.to /a → https://***@a'],
    [withHealthCheck, '/up?old', '/up?new', 'upstream a: healthCheck.path changed'],
    [withHealthCheck, '/a', '/b?new', 'upstream a: healthCheck.path /a → /b?***'],
  ] as const) {
    it(`reports the change from ${before} to ${after} as "${expected}"`, () => {
      const changes = diffConfigs(configOf(fileWith(before)), configOf(fileWith(after)));
      assert.deepEqual(
        changes.map(({ text }) => text),
        [expected],
      );
    });
  }

  it('reports no change for the same secret', () => {
    const text = jwtWith('https://a/k?same') + withRedirect('/a?same');
    assert.deepEqual(diffConfigs(configOf(text), configOf(text)), []);
  });

  it('asks for a restart if only the secret of a jwks URL has changed', () => {
    const running = configOf(withJwks('https://a/k?old'));
    const plan = planReload(running, configOf(withJwks('https://a/k?new')));
    assert.ok('changes' in plan);
    assert.deepEqual(plan.changes, [{ text: 'jwt.jwks changed', needsRestart: true }]);
  });
});

it('a running instance uses the secrets of its URLs, and shows them nowhere', async () => {
  const requested: unknown[] = [];
  await using issuer = await startUpstream((request, response) => {
    requested.push(request.url);
    response.writeHead(503).end();
  });
  await using app = await startInProcess({
    jwt: { jwks: `${issuer.url}/keys?sig=${SECRET}`, issuer: 'a', audience: 'a' },
    routes: [
      { match: { path: '/query' }, redirect: { to: `https://b/?sig=${SECRET}` } },
      { match: { path: '/password' }, redirect: { to: `https://bob:${SECRET}@b/` } },
      { redirect: { to: 'https://b' } },
    ],
  });
  const callAdmin = async (path: string, body?: object): Promise<string> => {
    const headers = { 'content-type': 'application/json' };
    const post = { method: 'POST', headers, body: JSON.stringify(body) };
    const response = await fetch(app.adminUrl + path, body && post);
    assert.equal(response.status, 200, path);
    return response.text();
  };
  const explain = (path: string) => callAdmin('/v1/explain', { url: `http://a${path}` });

  const file = readFileSync(app.configFile, 'utf8');
  writeFileSync(app.configFile, file.replaceAll(SECRET, `${SECRET}new`));
  const reload = await callAdmin('/v1/reload', {});
  const snapshot = await callAdmin('/v1/snapshot');
  const shown = [reload, snapshot, await explain('/query'), await explain('/password')];
  assert.doesNotMatch([...shown, app.stdout()].join('\n'), /hunter/);

  assert.match(snapshot, /jwt\.jwks changed/);
  assert.ok(app.stdout().includes(`"jwks":"${issuer.url}/keys?***"`));
  assert.match(await explain('/@alice?page=2'), /"308 to https:\/\/b\/@alice\?page=2"/);

  assert.equal(requested[0], `/keys?sig=${SECRET}`);
  const redirect = await fetch(`${app.url}/query`, { redirect: 'manual' });
  assert.equal(redirect.headers.get('location'), `https://b/?sig=${SECRET}new`);
});
