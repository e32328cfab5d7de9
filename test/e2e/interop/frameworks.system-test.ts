/**
 * No alternative spelling of a path or credential bypasses an exhausted limit of a real
 * application.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { request } from '../../support/clients/http.ts';
import type {
  CredentialKind,
  CredentialSpelling,
} from '../../support/inputs/credential-spellings.ts';
import { CREDENTIAL_SPELLINGS } from '../../support/inputs/credential-spellings.ts';
import { LOGIN_SPELLINGS } from '../../support/inputs/path-spellings.ts';
import { startInProcess } from '../../support/instances/app.ts';
import type { FrameworkName } from '../../support/servers/frameworks.ts';
import { FRAMEWORKS, startFramework } from '../../support/servers/frameworks.ts';

/**
 * Spellings that reach the login of each application without Sluice: what the limits must cover.
 */
const BYPASSES: Readonly<Record<FrameworkName, readonly string[]>> = {
  Express: ['/login/', '/LOGIN'],
  Node: ['//x/login', '/\\x/login', '/x/../login'],
  PHP: ['//x/login'],
  Symfony: ['/index.php/login', '/login.json', '/index.php/login.json'],
  Rails: ['/login.json', '/login.x/'],
  Go: ['/%6Cogin'],
  WSGI: ['/%6Cogin'],
  Tomcat: ['/login;a=1', '/;/login', '/x/..;/login'],
};

const FORM = 'application/x-www-form-urlencoded';
const MULTIPART = 'multipart/form-data; boundary=XX';

function part(disposition: string, value: string, more = ''): string {
  return `--XX\r\nContent-Disposition: form-data; ${disposition}\r\n${more}\r\n${value}\r\n`;
}

/**
 * Bodies that at least one application reads as `username`, and that a naive rate limiter would
 * count for another.
 */
function bodiesFor(
  user: string,
  other: string,
): readonly (readonly [type: string, body: string, query?: string])[] {
  const own = part('name="username"', user);
  const invented = part('name="username"', other);
  const own64 = Buffer.from(user).toString('base64');
  return [
    [FORM, `username=${user}`],
    ['application/json', `{"username":"${user}"}`],
    ['application/json', `{"username":"${other}","username":"${user}"}`],
    ['application/json', `{"username":"${other}","USERNAME":"${user}"}`],
    ['application/json', `{"username":"${other}","u\\u017Fername":"${user}"}`],
    ['application/json', `{"username":["${user}","${other}"]}`],
    ['application/json', `{"username":"${user}"}{"username":"${other}"}`],
    ['text/plain', `{"username":"${user}"}`],
    [FORM, `{"username":"${user}"}`],
    [FORM, `username=${user}&username=${other}`],
    [FORM, `username=${other}&username=${user}`],
    [FORM, `username=${other}&user%6eame=${user}`],
    [FORM, `username=${other}&username%00=${user}`],
    [FORM, `username[]=${user}`],
    [FORM, `username=${other}`, `?username=${user}`],
    [FORM, '', `?username=${user}`],
    [MULTIPART, `${own}${invented}--XX--`],
    [MULTIPART, `${invented}${own}--XX--`],
    [MULTIPART, `${invented}--XX--\r\n${own}--XX--`],
    [MULTIPART, `${own.replaceAll('\r\n', '\n')}--XX--`],
    [MULTIPART, `${part('name="a"; name="username"', user)}--XX--`],
    [MULTIPART, `${part('name="username"', own64, 'Content-Transfer-Encoding: base64\r\n')}--XX--`],
    ['multipart/form-data; boundary=XX; boundary=YY', `${own}--XX--`],
  ];
}

const KINDS = Object.keys(CREDENTIAL_SPELLINGS) as readonly CredentialKind[];
const LIMIT = 5;
const VALUE = 'k3y';

/** Each kind of credential has a host name, so one instance serves them all. */
const hostOf = (kind: CredentialKind): string => `${kind.replace(/[^a-z]/g, '-')}.test`;

/** `login: 5/1h` for each address, 5/1h for each credential, and everything else unlimited. */
const configOf = (port: number): object => ({
  log: { access: 'off' },
  upstreams: { app: { servers: [`http://127.0.0.1:${port}`] } },
  routes: [
    { match: { path: '/login', method: 'POST' }, upstream: 'app', limits: ['login'] },
    { match: { path: '/user' }, upstream: 'app', limits: ['user'] },
    ...KINDS.map((kind, i) => ({
      match: { host: hostOf(kind) },
      upstream: 'app',
      limits: [`key-${i}`],
    })),
    { upstream: 'app' },
  ],
  limits: {
    login: { key: 'ip', rate: `${LIMIT}/1h` },
    user: { key: 'body:username', rate: `${LIMIT}/1h` },
    ...Object.fromEntries(KINDS.map((kind, i) => [`key-${i}`, { key: kind, rate: `${LIMIT}/1h` }])),
  },
});

async function postLogin(port: number, path: string): Promise<{ status: number; text: string }> {
  const reply = await request({ port, method: 'POST', path, body: '' });
  return { status: reply.status, text: reply.text() };
}

async function checkPaths(name: FrameworkName, appPort: number, port: number): Promise<void> {
  const handled = { status: 200, text: 'login' };
  for (const path of BYPASSES[name])
    assert.deepEqual(await postLogin(appPort, path), handled, path);
  for (let i = 0; i < LIMIT; i++) assert.deepEqual(await postLogin(port, '/login'), handled);
  for (const path of [...LOGIN_SPELLINGS.limited, ...LOGIN_SPELLINGS.covered]) {
    assert.equal((await postLogin(port, path)).status, 429, path);
  }
  for (const path of LOGIN_SPELLINGS.rejected)
    assert.equal((await postLogin(port, path)).status, 400, path);
  for (const path of LOGIN_SPELLINGS.forwarded)
    assert.notEqual((await postLogin(port, path)).text, 'login', path);
}

async function checkCredential(kind: CredentialKind, port: number): Promise<void> {
  const send = async (spelling: CredentialSpelling | undefined, other: string) => {
    assert.ok(spelling);
    const { query, headers } = spelling.request(VALUE, other);
    const fields: [string, string][] = [['Host', hostOf(kind)]];
    for (let i = 0; i < headers.length; i += 2)
      fields.push([headers[i] ?? '', headers[i + 1] ?? '']);
    return await request({ port, path: `/credentials${query}`, headers: fields });
  };
  const spellings = CREDENTIAL_SPELLINGS[kind];
  for (let i = 0; i < LIMIT; i++) assert.ok((await send(spellings[0], '')).text().includes(VALUE));
  for (const [i, spelling] of spellings.entries()) {
    const reply = await send(spelling, `other${i}`);
    if (reply.status === 429 || reply.status === 400) continue;
    // The application may respond if it reads another credential, or none.
    assert.ok(!reply.text().includes(VALUE), `${spelling.title}: ${reply.status} ${reply.text()}`);
  }
}

async function checkBodies(port: number): Promise<void> {
  const send = async (i: number) => {
    const [type, body, query = ''] = bodiesFor(VALUE, `other${i}`)[i] ?? ['', ''];
    return await request({
      port,
      method: 'POST',
      path: `/user${query}`,
      headers: { 'Content-Type': type },
      body,
    });
  };
  for (let i = 0; i < LIMIT; i++) assert.ok((await send(0)).text().includes(VALUE));
  for (const i of bodiesFor('', '').keys()) {
    const reply = await send(i);
    if ([400, 415, 429].includes(reply.status)) continue;
    assert.ok(
      !reply.text().includes(VALUE),
      `${bodiesFor(VALUE, '')[i]}: ${reply.status} ${reply.text()}`,
    );
  }
}

for (const name of FRAMEWORKS) {
  test(`${name}: every spelling is limited`, async (t) => {
    await using app = await startFramework(name);
    await using gateway = await startInProcess(configOf(app.port));
    await t.test('of a path', () => checkPaths(name, app.port, gateway.port));
    await t.test('of a field in the body', () => checkBodies(gateway.port));
    for (const kind of KINDS) await t.test(`of ${kind}`, () => checkCredential(kind, gateway.port));
  });
}

test('Rails: an escaped dot stays a part of the ID', async () => {
  await using app = await startFramework('Rails');
  const routes = [
    { match: { path: '/api/*' }, upstream: 'app', replacePrefix: '/' },
    { upstream: 'app' },
  ];
  await using gateway = await startInProcess({ ...configOf(app.port), routes, limits: {} });
  const remove = async (path: string) =>
    (await request({ port: gateway.port, method: 'DELETE', path })).text();

  assert.equal(await remove('/users/ann.lee'), 'ann');
  for (const path of ['/users/ann%2Elee', '/users/ann%2elee.json', '/api/users/ann%2Elee'])
    assert.equal(await remove(path), 'ann.lee', path);
});

test('Express: an escaped dot in an open path does not reach a denied handler', async () => {
  await using app = await startFramework('Express');
  const path = '/site/robots%2Etxt';
  assert.equal((await request({ port: app.port, path })).text(), 'page');

  const open = { path: '/site/robots.txt' };
  const closed = { match: { path: '/site/*' }, upstream: 'app', limits: ['closed'] };
  for (const rules of [
    { routes: [{ match: open, upstream: 'app' }, closed], limits: { closed: { deny: true } } },
    { routes: [closed], limits: { closed: { deny: true, except: open } } },
  ]) {
    await using gateway = await startInProcess({ ...configOf(app.port), ...rules });
    assert.equal((await request({ port: gateway.port, path })).text(), 'robots');
    assert.equal((await request({ port: gateway.port, path: '/site/other' })).status, 403);
  }
});
