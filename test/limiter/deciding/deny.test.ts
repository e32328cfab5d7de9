/** `deny: true`, and the bans that apply outside `match`. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { AddressFiles } from '../../../src/base/network/address-files.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import { validateConfig } from '../../../src/config/load-config.ts';
import { copiesOf } from '../../../src/config/routes/route-copies.ts';
import { ANONYMOUS, refusedCaller } from '../../../src/customers/callers.ts';
import { createLimiter } from '../../../src/library/index.ts';
import { LocalStrategy } from '../../../src/sharing/local/local-strategy.ts';
import type { FactParts } from '../../support/instances/limiter.ts';
import { bench, facts, field } from '../../support/instances/limiter.ts';

const TRAP = { match: { path: '/.env' }, deny: true, key: 'ip', ban: '1h' };
const ENV = { path: '/.env' };
const EXEMPT = { ...ANONYMOUS, isExempt: true };
const PREFLIGHT = {
  method: 'OPTIONS',
  headers: { origin: 'https://app.example', 'access-control-request-method': 'GET' },
};

function validate(limits: object, settings: object = {}) {
  const routes = [{ respond: {}, limits: Object.keys(limits) }];
  return validateConfig({ trustedProxies: ['10.0.0.0/8'], routes, limits, ...settings }, 'test');
}

function errorsOf(limit: object, settings?: object): string[] {
  const result = validate({ a: limit }, settings);
  return 'errors' in result ? result.errors.map(({ code, path }) => `${code} ${path}`) : [];
}

/** Compiles a route with these limits. */
function site(limits: object, settings?: object) {
  const result = validate(limits, settings);
  assert.ok('config' in result, JSON.stringify(result));

  const { config } = result;
  const addressFiles = AddressFiles.read(config);
  const clock = new VirtualClock();
  const local = new LocalStrategy({ clock, telemetry: silentTelemetry, maxKeys: 100 });
  const strategies = new Map([['local', local] as const]);
  const { compiled } = bench([...config.limits.values()], { clock, strategies });
  const set = compiled.set(config.routes.flatMap(copiesOf)[0]?.limits ?? []);
  const decide = async (parts?: FactParts, caller = ANONYMOUS) =>
    set.decide({ ...facts(parts), addressFiles }, { caller });
  const status = async (parts?: FactParts, caller = ANONYMOUS) =>
    (await decide(parts, caller)).response?.status ?? 200;
  return { compiled, set, decide, status };
}

describe('deny', () => {
  it('answers 403 without headers, also to exempt clients and without the key', async () => {
    const { decide, status } = site({ a: { ...TRAP, key: 'header:x-api-key' } });
    const { response, headers, denied } = await decide(ENV);

    assert.deepEqual([response?.status, headers, denied], [403, [], ['a']]);
    assert.equal(await status(ENV, EXEMPT), 403);
    assert.equal(await status(), 200);
  });

  it('counts toward every ban, after any other refusal', async () => {
    const { compiled, status } = site({
      required: { key: 'header:x-api-key', rate: '9/1m', whenMissing: 'deny' },
      plain: { match: ENV, deny: true },
      first: TRAP,
      second: TRAP,
    });
    assert.equal(await status({ ...ENV, ip: '192.0.2.7' }), 403);

    assert.ok((await compiled.keys.remainingBanMs('first', '192.0.2.7')) > 0);
    assert.ok((await compiled.keys.remainingBanMs('second', '192.0.2.7')) > 0);
  });

  it('bans after `after` refusals, and again after a reset', async () => {
    const { compiled, status } = site({ a: { ...TRAP, ban: { for: '1h', after: 2 } } });
    for (let round = 0; round < 2; round++) {
      assert.deepEqual([await status(ENV), await status()], [403, 200]);
      assert.deepEqual([await status(ENV), await status(), await status(ENV)], [403, 429, 403]);
      await compiled.keys.reset('a', facts().clientIp);
    }
  });

  it('bans no preflight, exempt client or trusted proxy', async () => {
    const { status } = site({ a: TRAP });
    assert.equal(await status({ ...ENV, ...PREFLIGHT }), 403);
    assert.equal(await status(ENV, EXEMPT), 403);
    assert.equal(await status({ ...ENV, ip: '10.0.0.1' }), 403);

    assert.deepEqual([await status(), await status({ ip: '10.0.0.1' })], [200, 200]);
  });

  it('bans a client that is refused for its credentials', async () => {
    const { status } = site({ a: TRAP });
    const unknown = { ...ANONYMOUS, refusal: { kind: 'unknown-customer' } } as const;

    assert.deepEqual([await status({}, unknown), await status(ENV, unknown)], [401, 401]);
    assert.deepEqual([await status({}, unknown), await status()], [429, 429]);
  });

  it('bans no client whose expired token might have excepted it', async () => {
    const jwt = { jwks: 'https://id.example/jwks', issuer: 'https://id.example/', audience: 'api' };
    const { status } = site({ a: { ...TRAP, except: { 'jwt:role': 'admin' } } }, { jwt });
    const expired = refusedCaller({ kind: 'invalid-token', problem: 'The token has expired.' });
    const unknown = refusedCaller({ kind: 'unknown-customer' });

    assert.deepEqual([await status(ENV, expired), await status()], [401, 200]);
    assert.deepEqual([await status(ENV, unknown), await status()], [401, 429]);
  });

  it('finds and ends the ban of a key whose * is written as %2A', async () => {
    const { compiled, status } = site({ a: { ...TRAP, key: 'header:x-api-key' } });
    const headers = { 'x-api-key': 'a*b' };
    await status({ ...ENV, headers });

    assert.ok((await compiled.keys.remainingBanMs('a', 'a%2Ab')) > 0);
    assert.equal(await compiled.keys.reset('a', 'a%2Ab'), true);
    assert.equal(await status({ headers }), 200);
  });

  it('refuses a preflight that except does not match, since anybody can forge it', async () => {
    const statusWith = (except: object) => site({ a: { except, deny: true } }).status(PREFLIGHT);

    assert.equal(await statusWith({ 'header:x-admin-token': 'secret' }), 403);
    assert.equal(await statusWith({ 'cookie:beta': 'yes' }), 403);
    assert.equal(await statusWith({ 'body:model': 'small' }), 403);
    assert.equal(await statusWith({ 'header:sec-fetch-site': '*' }), 403);
    assert.equal(await statusWith({ ip: '192.168.0.0/16' }), 403);
    assert.equal(await statusWith({ ip: '192.0.2.0/24' }), 200);
  });

  it('only reports in shadow mode', async () => {
    const { decide } = site({ a: { ...TRAP, mode: 'shadow' } });
    for (const parts of [ENV, ENV, {}]) {
      const { kind, shadowDenied } = await decide(parts);
      assert.deepEqual([kind, shadowDenied], ['pass', ['a']]);
    }
  });

  it('sends its requests to otherwise', async () => {
    const routes = [{ respond: {}, limits: [{ limit: 'a', otherwise: { respond: {} } }] }];
    const { set } = site({ a: { match: ENV, deny: true } }, { routes });

    assert.equal((await set.decide(facts(ENV), { alternatives: 'all' })).kind, 'reroute');
    assert.equal((await set.decide(facts(), { alternatives: 'all' })).kind, 'pass');
  });

  it('is an error with a counter, with a ban and no key, and where it sees no body', () => {
    const forwardAuth = { listen: '127.0.0.1:9000' };
    const byBody = { deny: true, except: { 'body:model': 'small' } };

    assert.deepEqual(errorsOf({ deny: true, rate: '1/1s' }), ['idle-with-deny limits/a/rate']);
    assert.deepEqual(errorsOf({ deny: true, ban: '1h' }), ['missing-key limits/a']);
    assert.deepEqual(errorsOf({ rate: '1/1s' }), ['missing-key limits/a']);
    assert.deepEqual(errorsOf(byBody), []);
    assert.deepEqual(errorsOf(byBody, { forwardAuth }), ['blind-deny limits/a/deny']);
  });

  it('is an error in take and reserve', async (t) => {
    const limiter = createLimiter({ deny: true, match: ENV });
    t.after(() => limiter.close());

    await assert.rejects(limiter.take('ada'), /^TypeError: deny: /);
    await assert.rejects(limiter.reserve('ada'), /^TypeError: deny: /);
  });
});

describe('a ban outside match', () => {
  const LOGIN = { match: { path: '/login' }, key: 'ip', rate: '1/1m', ban: '1h' };

  it('shuts out the key, apart from except and exempt clients', async () => {
    const { decide, status } = site({ a: { ...LOGIN, except: { path: '/help' } } });
    assert.deepEqual((await decide()).headers, []);
    await status({ path: '/login' });
    await status({ path: '/login' });

    const { response, headers } = await decide();
    assert.equal(response?.status, 429);
    assert.ok(Number(field(headers, 'Retry-After')) >= 3_600);
    assert.equal(await status({ path: '/help' }), 200);
    assert.equal(await status(PREFLIGHT), 429);
    assert.equal(await status({}, EXEMPT), 200);
    assert.equal(await status({ ip: '192.0.2.99' }), 200);
  });

  it('refuses no request for a missing or ambiguous key', async () => {
    const { status } = site({ a: { ...LOGIN, key: 'header:authorization', whenMissing: 'deny' } });
    const headers = { authorization: 'Bearer a b' };

    assert.deepEqual([await status(), await status({ headers })], [200, 200]);
    assert.equal(await status({ path: '/login', headers }), 400);
  });
});
