/** `match` and `except` select the requests to which a limit applies. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { CidrSet } from '../../../src/base/network/ip-address.ts';
import type { LimitConfig } from '../../../src/config/config.ts';
import { conditionMapsOf } from '../../../src/config/limits/conditions.ts';
import { ANONYMOUS } from '../../../src/customers/callers.ts';
import { UNLIMITED } from '../../../src/limiter/deciding/request-decision.ts';
import { Claims } from '../../../src/request/claims.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { normalizeDescribed } from '../../../src/request/normalized-request.ts';
import { TrustedProxies } from '../../../src/request/trusted-proxies.ts';
import { rawRequest, values } from '../../support/clients/raw-http.ts';
import { API_KEY, bench, facts, limit } from '../../support/instances/limiter.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';

type Patterns = Readonly<Record<string, readonly string[]>>;
type Maps = Patterns | readonly Patterns[];

interface Sent {
  readonly method?: string;
  readonly target?: string;
  readonly fields?: readonly string[];
  readonly peer?: string;
}

/** A limit of one request. */
function conditional(match: Maps, except: Maps = {}, extra: Partial<LimitConfig> = {}) {
  return limit({
    match: conditionMapsOf([match].flat()),
    except: conditionMapsOf([except].flat()),
    rates: [{ count: 1, windowMs: 60_000 }],
    ...extra,
  });
}

function requestOf({ method = 'GET', target = '/', fields = [], peer = '192.0.2.1' }: Sent) {
  const described = { method, target, fields: ['host', 'api.example', ...fields], peer };
  return normalizeDescribed(described, new TrustedProxies(new CidrSet([]), 'x-forwarded-for'));
}

/** Whether the second of two equal requests is denied. */
async function applies(config: LimitConfig, sent: Sent): Promise<boolean> {
  const { set } = bench([config]);
  assert.equal((await set.decide(requestOf(sent))).response, undefined);
  return (await set.decide(requestOf(sent))).response?.status === 429;
}

const agent = (name: string): Sent => ({ fields: ['user-agent', name] });

describe('match', () => {
  it('needs all entries, and one pattern of each', async () => {
    const bots = conditional({ 'header:user-agent': ['*bot*', 'python-*'], method: ['GET'] });
    assert.ok(await applies(bots, agent('a bot/1.0')));
    assert.ok(await applies(bots, agent('python-requests')));
    assert.ok(!(await applies(bots, agent('Firefox'))));
    assert.ok(!(await applies(bots, { ...agent('bot'), method: 'POST' })));
    assert.ok(!(await applies(bots, {})));
  });

  it('takes * for a value that is present', async () => {
    const present = conditional({ 'query:q': ['*'] });
    assert.ok(await applies(present, { target: '/?q=1' }));
    assert.ok(!(await applies(present, { target: '/?r=1' })));
  });

  it('ignores case, also outside ASCII, and finds a word in a long value', async () => {
    const config = conditional({ 'query:q': ['*Café, Bar*'] });
    assert.ok(await applies(config, { target: '/?q=CAF%C3%89,+bar' }));
    assert.ok(await applies(config, { target: `/?q=${'x'.repeat(5_000)}caf%C3%A9%2C%20bar` }));
  });

  it('is not evaded by padding that applications remove', async () => {
    const target = `/?q=${'%E2%80%8B'.repeat(1_100)}%C3%81da`;
    assert.ok(await applies(conditional({ 'query:q': ['ada'] }), { target }));
    assert.ok(await applies(conditional({ 'query:q': ['ada'] }), { target: '/?q=ada%00x' }));
  });

  it('covers the paths and methods that frameworks read as the pattern', async () => {
    const config = conditional({ path: ['/login', '/api/*', '/café'], method: ['GET'] });
    const paths = ['/Login/', '/login;x', '/login.json', '/index.php/login', '//l%6Fgin', '/api/'];
    for (const target of [...paths, '/api%2Fx', '/CAF%C3%89']) {
      assert.ok(await applies(config, { target }), target);
    }
    assert.ok(await applies(config, { target: '/login', method: 'HEAD' }));
    assert.ok(!(await applies(config, { target: '/logins' })));

    const script = conditional({ path: ['/wp-login.php'] });
    assert.ok(await applies(script, { target: '/wp-login.php/x' }));
    assert.ok(!(await applies(script, { target: '/wp-login.phpx' })));
  });

  it('finds a credential by its value or its hash, with or without Bearer', async () => {
    for (const pattern of ['sk-A1', 'SK-*', hashText('sk-A1')]) {
      const config = conditional({ 'header:authorization': [pattern] });
      assert.ok(await applies(config, { fields: ['authorization', 'bearer sk-A1'] }), pattern);
      assert.ok(!(await applies(config, { fields: ['authorization', 'Bearer pk-B'] })), pattern);
    }
  });

  it('finds an API key wherever applications take it from Authorization', async () => {
    const sent = (value: string): Sent => ({ fields: ['authorization', value] });
    const spellings = ['sk-1', 'Basic sk-1', `Basic ${btoa('sk-1:')}`, `Basic ${btoa('me:sk-1')}`];
    for (const pattern of ['sk-*', hashText('sk-1')]) {
      const config = conditional({ 'header:authorization': [pattern] });
      for (const value of spellings) assert.ok(await applies(config, sent(value)), value);
    }

    const bearer = conditional({ 'header:authorization': ['Bearer *'] });
    assert.ok(await applies(bearer, sent('sk-1')));
    assert.ok(!(await applies(bearer, sent(`Basic ${btoa('me:secret')}`))));
  });

  it('covers the spellings that frameworks convert to an integer or a boolean', async () => {
    for (const [pattern, same, others] of [
      ['42', ['042', '%2B42', '42.0', '4_2', '0x2A'], ['420', '-42', '42.5']],
      ['0', ['00', '-0', 'false'], ['true', '10']],
      ['true', ['1', 'Yes', 'on'], ['0', 'maybe']],
      ['false', ['0', 'no', 'OFF'], ['1']],
      ['t*', ['tom'], ['1']],
    ] as const) {
      const config = conditional({ 'query:q': [pattern] });
      const matches = (value: string) => applies(config, { target: `/?q=${value}` });
      for (const value of same) assert.ok(await matches(value), value);
      for (const value of others) assert.ok(!(await matches(value)), value);
    }
  });

  it('is asked before a missing key is denied', async () => {
    const required = { key: [[API_KEY]], whenMissing: 'deny' } as const;
    assert.ok(!(await applies(conditional({ method: ['POST'] }, {}, required), {})));
  });
});

describe('a method that keys count as OTHER', () => {
  it('fits match and except by the name that was sent', async () => {
    const onlyBan = conditional({ method: ['BAN'] });
    assert.ok(await applies(onlyBan, { method: 'BAN' }));
    assert.ok(!(await applies(onlyBan, { method: 'REFRESH' })));

    const allButBan = conditional({}, { method: ['BAN'] });
    assert.ok(!(await applies(allButBan, { method: 'BAN' })));
    assert.ok(await applies(allButBan, { method: 'REFRESH' }));
  });
});

describe('a claim that is a list', () => {
  function appliesTo(config: LimitConfig, roles: unknown, issuer?: string): boolean | undefined {
    const caller = { ...ANONYMOUS, claims: new Claims({ realm: { roles } }, issuer) };
    return bench([config]).set.explain(facts(), caller)[0]?.applies;
  }

  it('fits match with any of its values', () => {
    const config = conditional({ 'jwt:realm.roles': ['on hold', '7'] });
    for (const roles of [['user', 'On Hold'], [7], 'on hold']) {
      assert.equal(appliesTo(config, roles), true, String(roles));
    }
    for (const roles of [[], ['on', 'hold'], [{ name: 'on hold' }]]) {
      assert.equal(appliesTo(config, roles), false, String(roles));
    }

    const manyRoles = Array.from({ length: 300 }, (_, i) => `role-${i}`);
    assert.equal(appliesTo(config, manyRoles), false);
    assert.equal(appliesTo(conditional({ 'jwt:realm.roles': ['*'] }), ['']), false);
  });

  it('fits except with any of its values, in its case and from its issuer', () => {
    const config = conditional({}, { 'jwt:realm.roles': ['site admin'] });
    assert.equal(appliesTo(config, ['user', 'site admin']), false);
    assert.equal(appliesTo(config, 'site admin'), false);
    assert.equal(appliesTo(config, ['user', 'Site Admin']), true);
    assert.equal(appliesTo(config, ['site admin'], 'partner'), true);
  });
});

describe('except', () => {
  it('needs all entries, in their case', async () => {
    const config = conditional({}, { 'header:user-agent': ['Monitor/*'], ip: ['192.0.2.0/24'] });
    assert.ok(!(await applies(config, agent('Monitor/1'))));
    assert.ok(await applies(config, agent('monitor/1')));
    assert.ok(await applies(config, { ...agent('Monitor/1'), peer: '198.51.100.1' }));
  });

  it('compares the whole address, whatever the key counts', async () => {
    const config = conditional({}, { ip: ['2001:db8::1', '192.0.2.1'] }, { ipv4Prefix: 24 });
    for (const peer of ['2001:db8::1', '192.0.2.1']) assert.ok(!(await applies(config, { peer })));
    for (const peer of ['2001:db8::2', '192.0.2.2']) assert.ok(await applies(config, { peer }));
  });

  it('frees only paths that have one reading', async () => {
    const config = conditional({}, { path: ['/Static/*', '*.css'] });
    assert.ok(!(await applies(config, { target: '/Static/a.js' })));
    const others = ['/static/a', '/Static/../a', '/Static/..;/a', '/Static%2Fa', '/a;.css'];
    for (const target of others) assert.ok(await applies(config, { target }), target);
  });
});

describe('a limit with a condition', () => {
  it('needs all fields of a map, and any entry of a list', async () => {
    const maps = [{ method: ['POST'], path: ['/a'] }, { ip: ['192.0.2.9'] }];
    for (const [sent, fits] of [
      [{ method: 'POST', target: '/a' }, true],
      [{ peer: '192.0.2.9' }, true],
      [{ method: 'POST' }, false],
      [{ target: '/a' }, false],
    ] as const) {
      assert.equal(await applies(conditional(maps), sent), fits);
      assert.equal(await applies(conditional({}, maps), sent), !fits);
    }
  });

  it('keeps its counters when the condition changes', () => {
    const countersOf = (config: LimitConfig) => bench([config]).set.explain(facts())[0]?.counters;
    assert.deepEqual(countersOf(conditional({ method: ['GET'] })), countersOf(conditional({})));
  });

  it('explains why it does not apply, without the patterns', () => {
    const { set } = bench([conditional({ method: ['GET'] }, { 'header:x-pass': ['secret'] })]);
    const reasonFor = (sent: Sent) => set.explain(requestOf(sent))[0]?.reason;
    assert.equal(reasonFor({ method: 'PUT' }), 'the match condition is not met by method');
    assert.equal(
      reasonFor({ fields: ['x-pass', 'secret'] }),
      'the except condition is met by header:x-pass',
    );
    assert.equal(reasonFor({}), undefined);
  });

  it('does not count the invalid requests of an address that it frees', async () => {
    const { set } = bench([conditional({}, { ip: ['192.0.2.1'] })]);
    const subject = { request: facts(), caller: ANONYMOUS };
    await set.chargeAddress(UNLIMITED, subject);
    assert.equal((await set.chargeAddress(UNLIMITED, subject)).response, undefined);
  });

  it('does not deny before the body that may free the request', async () => {
    const { set } = bench([conditional({}, { 'body:model': ['free'] })]);
    await set.decide(facts());
    assert.equal(await set.deniesWithoutBody(facts(), ANONYMOUS), undefined);
  });

  it('appears in the usage of those whom it can limit', async () => {
    const config = conditional({ method: ['POST'] }, { ip: ['192.0.2.9'] });
    const usage = bench([config]).compiled.set([], [config.name]);
    assert.match((await usage.quota(facts(), ANONYMOUS)).body, /per-client/);
    assert.doesNotMatch((await usage.quota(facts({ ip: '192.0.2.9' }), ANONYMOUS)).body, /per-cl/);
  });
});

describe('the gateway', () => {
  async function start(t: TestContext, config: LimitConfig) {
    const upstream = await startUpstream(echo);
    t.after(() => upstream.close());
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      limits: bench([config]).set,
    });
    return (target: string, body: string, fields = 'Content-Type: application/json') => {
      const head = `POST ${target} HTTP/1.1\r\nHost: a\r\n${fields}\r\n`;
      return rawRequest(t, port, `${head}Content-Length: ${body.length}\r\n\r\n${body}`);
    };
  }
  const TEXT = 'Content-Type: text/plain';

  it('takes repeated and look-alike fields as further values', async (t) => {
    const maps = ['header:x-tier', 'cookie:tier', 'query:tier'].map((name) => ({ [name]: ['a'] }));
    const matching = await start(t, conditional(maps));
    const excepting = await start(t, conditional({}, maps));
    await matching('/?tier=a', '');
    await excepting('/', '');

    for (const [target, fields] of [
      ['/', 'X-Tier: b\r\nX-Tier: a'],
      ['/', 'X-Tier: a\r\nX-Tier: a'],
      ['/', 'X-Tier: a\r\nX_Tier: b'],
      ['/', 'X_Tier: a'],
      ['/', 'Cookie: tier=b; tier=a'],
      ['/', 'Cookie: tier=a\r\nCookie: Tier=b'],
      ['/?tier=b&tier=a', TEXT],
      ['/?tier=a&Tier[]=b', TEXT],
      ['/?x=1;tier=a', TEXT],
    ] as const) {
      assert.equal((await matching(target, '', fields)).status, 429, target + fields);
      assert.equal((await excepting(target, '', fields)).status, 429, target + fields);
    }

    const others = await matching('/?tier=b&tier=c', '', 'X-Tier: b\r\nX-Tier: c\r\nX_Tier: d');
    const echoed: Echoed = JSON.parse(others.body);
    assert.deepEqual(values(echoed.rawHeaders, 'x_tier'), ['d']);
  });

  it('reads texts up to 64 kB, and applies the limit to longer texts', async (t) => {
    const condition = { 'body:query': ['*mutation'] };
    const matching = await start(t, conditional(condition));
    const excepting = await start(t, conditional({}, condition));
    await matching('/', '{"query":"mutation"}');
    await excepting('/', '{}');

    const part = '--b\r\nContent-Disposition: form-data; name="query"\r\n\r\n';
    for (const [type, bodyOf] of [
      ['application/json', (query: string) => JSON.stringify({ query })],
      ['application/x-www-form-urlencoded', (query: string) => `query=${query}`],
      ['multipart/form-data; boundary=b', (query: string) => `${part}${query}\r\n--b--`],
    ] as const) {
      const statusesOf = async (end: string, length: number) => {
        const sent = ['/', bodyOf(end.padStart(length, 'x')), `Content-Type: ${type}`] as const;
        return [(await matching(...sent)).status, (await excepting(...sent)).status];
      };
      assert.deepEqual(await statusesOf('query', 65_536), [200, 429], type);
      assert.deepEqual(await statusesOf('mutation', 65_536), [429, 200], type);
      assert.deepEqual(await statusesOf('query', 65_537), [429, 429], type);
      assert.deepEqual(await statusesOf('mutation', 200_000), [429, 429], type);
    }
  });

  it('requires no body of a request that fits another entry of the list', async (t) => {
    const post = await start(t, conditional([{ 'body:model': ['a'] }, { path: ['/upload'] }]));
    assert.equal((await post('/chat', 'text', TEXT)).status, 415);
    assert.equal((await post('/upload', 'text', TEXT)).status, 200);
    assert.equal((await post('/upload', 'text', TEXT)).status, 429);
  });

  it('reads a body only if the other entries hold, and then requires it', async (t) => {
    const match = { 'body:model': ['gpt-*'], path: ['/chat'] };
    const post = await start(t, conditional(match, { 'query:pass': ['secret'] }));
    const call = '{"model":"GPT-5"}';
    assert.equal((await post('/upload', call, TEXT)).status, 200);
    assert.equal((await post('/chat?pass=secret&model=a&model=b', call, TEXT)).status, 200);

    assert.equal((await post('/chat', call, TEXT)).status, 415);
    assert.equal((await post('/chat', `[${call}]`)).status, 400);

    assert.equal((await post('/chat', call)).status, 200);
    for (const body of [
      call,
      '{"model":["a","gpt-5"]}',
      '{"model":"a","Model":"gpt-5"}',
      '{"model":"a","x":"&model=gpt-5&"}',
      '{"model":{"name":"a"}}',
      JSON.stringify({ model: Array.from({ length: 101 }, (_, i) => i) }),
    ]) {
      assert.equal((await post('/chat', body)).status, 429, body);
    }
    assert.equal((await post('/chat?model=gpt-5', '{"model":"a"}')).status, 429);
    assert.equal((await post('/chat?model=c', '{"model":["a","b"]}')).status, 200);
    assert.equal((await post('/chat', '{"model":"llama"}')).status, 200);
  });

  it('frees no request by a field that a strict application would ignore', async (t) => {
    const form = 'Content-Type: application/x-www-form-urlencoded';
    const post = await start(t, conditional({}, { 'body:dry_run': ['true'] }));
    await post('/', '{}');

    assert.equal((await post('/', '{"dry_run":true}')).status, 200);
    assert.equal((await post('/', 'dry_run=true', form)).status, 200);
    for (const body of ['{"DryRun":true}', '{"dry_run":[true]}']) {
      assert.equal((await post('/', body)).status, 429, body);
    }
    for (const body of ['dryrun=true', 'dry_run[]=true', 'Dry_run=true']) {
      assert.equal((await post('/', body, form)).status, 429, body);
    }
  });

  it('frees no request by another spelling of a parameter, cookie or header', async (t) => {
    const fields = ['query:dry_run', 'cookie:dry_run', 'header:dry-run'];
    const except = fields.map((field) => ({ [field]: ['true'] }));
    const post = await start(t, conditional({}, except));
    await post('/', '');

    assert.equal((await post('/?dry_run=true', '')).status, 200);
    assert.equal((await post('/', '', 'Cookie: dry_run=true')).status, 200);
    for (const query of ['DRY_RUN=true', 'dry.run=true', 'dry_run[]=true', 'a=1;dry_run=true']) {
      assert.equal((await post(`/?${query}`, '')).status, 429, query);
    }
    for (const field of ['Cookie: DRY_RUN=true', 'Cookie: dry.run=true', 'Dry_Run: true']) {
      assert.equal((await post('/', '', field)).status, 429, field);
    }
  });

  it('frees a request only by a field of its body, in its case', async (t) => {
    const post = await start(t, conditional({}, { 'body:model': ['Free'] }));
    assert.equal((await post('/', 'an upload', TEXT)).status, 200);

    assert.equal((await post('/', '{"model":"Free"}')).status, 200);
    assert.equal((await post('/', '{"model":"free"}')).status, 429);
    assert.equal((await post('/?model=Free', '{"model":"paid"}', TEXT)).status, 429);
  });
});
