import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CidrSet } from '../../src/base/network/ip-address.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import type { KeySource } from '../../src/config/config.ts';
import { readClient } from '../../src/config/key-sources.ts';
import type { Caller } from '../../src/customers/callers.ts';
import { Callers } from '../../src/customers/callers.ts';
import { parseClient } from '../../src/customers/client-id.ts';
import type { JwtResult } from '../../src/customers/jwt-verifier.ts';
import { ListedKinds } from '../../src/customers/list-readers.ts';
import { Records } from '../../src/customers/records/records.ts';
import { responseToCaller } from '../../src/limiter/responses/response.ts';
import { Claims } from '../../src/request/claims.ts';
import { hashText } from '../../src/request/keys/key-hash.ts';
import type { LimitedRequest } from '../../src/request/limited-request.ts';
import { AmbiguousField } from '../../src/request/limited-request.ts';
import { normalizeDescribed } from '../../src/request/normalized-request.ts';
import { TrustedProxies } from '../../src/request/trusted-proxies.ts';
import type { FactParts } from '../support/instances/limiter.ts';
import { API_KEY, facts } from '../support/instances/limiter.ts';

const SUB: KeySource = { kind: 'jwt', name: 'sub' };
const idOf = (client: string): string => {
  const parsed = parseClient(client);
  assert.ok('value' in parsed, client);
  return parsed.value;
};
const pattern = (client: string) => {
  const read = readClient(client);
  assert.ok('value' in read, client);
  return read.value;
};

function statusOf({ refusal }: Caller): number | undefined {
  return refusal && responseToCaller(refusal).response?.status;
}

interface Setup {
  readonly block?: readonly string[];
  readonly exempt?: readonly string[];
  readonly customers?: readonly KeySource[];
  readonly tokens?: Readonly<Record<string, JwtResult | Promise<JwtResult>>>;
}

/** Callers of one configuration. */
function setup({ block = [], exempt = [], customers = [], tokens }: Setup = {}) {
  const clock = new VirtualClock();
  const records = new Records(clock);
  const callers = new Callers(
    {
      block: block.map(pattern),
      exempt: exempt.map(pattern),
      customers,
      addressFiles: { trustedProxies: [], block: [], exempt: [], conditions: [] },
    },
    {
      records,
      listedKinds: new ListedKinds(records),
      tokens: tokens && { read: (authorization = '') => tokens[authorization] ?? 'absent' },
    },
  );
  const find = async (parts: FactParts | LimitedRequest, needsToken = false): Promise<Caller> => {
    const request = 'method' in parts && 'header' in parts ? parts : facts(parts);
    const needs = {
      readsToken: needsToken,
      enforcesToken: needsToken,
      enforcesCustomer: false,
      requiresCustomer: false,
    };
    return callers.find(request, needs);
  };
  const status = async (parts: FactParts, needsToken = false): Promise<number | undefined> =>
    statusOf(await find(parts, needsToken));
  return { clock, records, find, status };
}

describe('the ID of a client', () => {
  it('has one form for all spellings, and no credentials', () => {
    const ids = [
      ['203.0.113.7', 'ip=203.0.113.7'],
      ['203.0.113.7/32', 'ip=203.0.113.7'],
      ['203.0.113.0/24', 'ip=203.0.113.0/24'],
      ['2001:DB8:0:0::1', 'ip=2001:db8::1'],
      ['2001:db8:1:2::/64', 'ip=2001:db8:1:2::/64'],
      ['jwt:sub=auth0|42', 'jwt:sub=auth0|42'],
      ['jwt:sub=a=b, c%20d', 'jwt:sub=a%3Db%2C%20c%20d'],
      ['header:x-api-key=K', `credential=${hashText('K')}`],
      ['header:Authorization=Bearer K', `credential=${hashText('K')}`],
      ['query:api_key=K', `credential=${hashText('K')}`],
      ['header:x-tenant=7', `header:x-tenant=${hashText('7')}`],
    ] as const;
    for (const [written, id] of ids) {
      assert.equal(idOf(written), id);
      assert.equal(idOf(id), id, 'an ID is accepted, too');
    }
  });

  it('is an error with a hint for anything else', () => {
    for (const text of ['', 'alice', 'path=/a', 'jwt:sub=', 'jwt:first name=x', '10.0.0.0/33']) {
      assert.ok('error' in parseClient(text), text);
    }
  });
});

describe('blocked clients', () => {
  it('learn when the last of their blocks ends, unless one is permanent', async () => {
    const { clock, records, find } = setup({ block: ['203.0.113.9'] });
    const after = (ms: number): string => new Date(clock.now() + ms).toISOString();
    const expires = after(600_000);
    await records.put([
      { kind: 'block', client: 'ip=203.0.113.0/24', value: { expires: after(60_000) } },
      { kind: 'block', client: 'ip=203.0.113.7', value: { expires } },
      { kind: 'block', client: 'ip=203.0.113.8', value: {} },
    ]);
    const decide = async (clientIp: string) => {
      const { refusal } = await find({ ip: clientIp });
      assert.ok(refusal);
      return responseToCaller(refusal);
    };

    clock.advance(500);
    const { response, headers } = await decide('203.0.113.7');
    assert.deepEqual(headers, ['Retry-After', '600']);
    assert.equal(response?.status, 403);
    assert.equal(response.detail, `This client is blocked until ${expires}.`);
    assert.equal(JSON.parse(response.body).expires, expires);

    assert.deepEqual((await decide('203.0.113.1')).headers, ['Retry-After', '60']);
    assert.deepEqual((await decide('203.0.113.8')).headers, []);
    assert.deepEqual((await decide('203.0.113.9')).headers, []);
  });

  it('get a 403, whatever else they send', async () => {
    const { status } = setup({
      block: ['203.0.113.0/24', '2001:db8::/32', '192.0.2.9', 'header:x-api-key=stolen'],
    });
    const blocked: FactParts[] = [
      { ip: '203.0.113.7', headers: { 'x-api-key': 'mine' } },
      { ip: '2001:db8:1::1' },
      { ip: '192.0.2.9' },
      { headers: { 'x-api-key': 'stolen' } },
      { headers: { authorization: 'Bearer stolen', 'x-api-key': 'mine' } },
      { query: { access_token: 'stolen' } },
    ];
    for (const parts of blocked) assert.equal(await status(parts), 403, JSON.stringify(parts));
    const others: FactParts[] = [
      { ip: '203.0.114.7' },
      { ip: '2001:db9::1' },
      { headers: { 'x-api-key': 'mine' } },
    ];
    for (const parts of others) assert.equal(await status(parts), undefined, JSON.stringify(parts));
  });

  it('are blocked at run time until the record expires or is deleted', async () => {
    const { clock, records, status } = setup();
    const ip = '198.51.100.7';
    const expires = new Date(clock.now() + 3_600_000).toISOString();
    await records.put([
      { kind: 'block', client: idOf('198.51.100.0/24'), value: { expires } },
      { kind: 'block', client: idOf('jwt:sub=42'), value: {} },
      { kind: 'block', client: idOf(`header:authorization=${hashText('K')}`), value: {} },
    ]);
    assert.equal(await status({ ip }), 403);
    assert.equal(
      await status({ headers: { authorization: 'Bearer K' } }),
      403,
      'by the hash that the dashboard shows',
    );
    clock.advance(3_600_000);
    assert.equal(await status({ ip }), undefined);
    await records.put([{ kind: 'block', client: idOf(ip), value: {} }]);
    assert.equal(await status({ ip }), 403);
    await records.put([{ kind: 'block', client: idOf(ip), value: null }]);
    assert.equal(await status({ ip }), undefined);
  });

  it('override exemptions, and headers only exempt requests of trusted proxies', async () => {
    const { find } = setup({
      block: ['192.0.2.1'],
      exempt: ['192.0.2.0/24', 'header:user-agent=probe'],
    });
    assert.deepEqual(
      [(await find({ ip: '192.0.2.1' })).isExempt, (await find({ ip: '192.0.2.2' })).isExempt],
      [false, true],
    );
    const probe = { ip: '10.0.0.1', headers: { 'user-agent': 'probe' } };
    assert.equal((await find(probe)).isExempt, true);
    assert.equal((await find({ ...facts(probe), isPeerTrusted: false })).isExempt, false);
  });

  it('are found by each of several user agents, without a 400', async () => {
    for (const blocked of ['Scraper/*', 'Scraper/1']) {
      const { find } = setup({ block: [`header:user-agent=${blocked}`] });
      const statusWith = async (...agents: string[]) => {
        const fields = agents.flatMap((agent) => ['user-agent', agent]);
        const described = { method: 'GET', target: '/', fields, peer: '192.0.2.1' };
        const noProxies = new TrustedProxies(new CidrSet([]), 'x-forwarded-for');
        return statusOf(await find(normalizeDescribed(described, noProxies)));
      };

      assert.equal(await statusWith('App/2', 'okhttp/4'), undefined, blocked);
      assert.equal(await statusWith('Scraper/1', 'okhttp/4'), 403, blocked);
      assert.equal(await statusWith('x'.repeat(2_000), 'Scraper/1'), 403, blocked);
    }
  });

  it('cannot hide a credential by sending two', async () => {
    const { find } = setup({ block: ['header:x-api-key=stolen'] });
    const header = (): never => {
      throw new AmbiguousField('Send one.');
    };
    assert.equal(statusOf(await find({ ...facts(), header })), 400);
  });
});

describe('tokens', () => {
  const tokens = {
    'Bearer good': Promise.resolve({ claims: new Claims({ sub: '42' }) }),
    'Bearer old': { problem: 'The token has expired.' },
    'Bearer new': 'unavailable',
  } as const;
  const by = (authorization: string): FactParts => ({ headers: { authorization } });

  it('are a 401 with the reason if they are invalid and a limit needs them', async () => {
    const { find } = setup({ tokens, block: ['jwt:sub=7'] });
    const { refusal } = await find(by('Bearer old'), true);
    assert(refusal !== undefined);
    const denial = responseToCaller(refusal);
    assert.equal(denial.response?.status, 401);
    assert.match(denial.response.body, /The token has expired/);
    assert.deepEqual(denial.headers, [
      'WWW-Authenticate',
      'Bearer error="invalid_token", error_description="The token has expired."',
    ]);
    assert.equal((await find(by('Bearer old'))).refusal, undefined, 'so that clients can renew it');
    assert.equal((await find(by('Bearer new'), true)).isUnverified, true);
    assert.equal((await find(by('Basic YTpi'), true)).refusal, undefined);
  });

  it('identify customers and blocked clients', async () => {
    const { records, find, status } = setup({ tokens, customers: [SUB, API_KEY] });
    await records.put([
      { kind: 'customer', client: 'jwt:sub=42', value: { plan: 'pro' } },
      { kind: 'customer', client: idOf('header:x-api-key=K'), value: { team: 'acme' } },
    ]);
    assert.equal((await find(by('Bearer good'))).customer?.plan, 'pro');
    assert.equal((await find({ headers: { 'x-api-key': 'K' } })).customer?.team, 'acme');
    assert.equal((await find({ headers: { 'x-api-key': 'other' } })).customer, undefined);
    await records.put([{ kind: 'block', client: 'jwt:sub=42', value: {} }]);
    assert.equal(await status(by('Bearer good')), 403);
  });

  it('are blocked or exempt by any value of a list, which identifies no customer', async () => {
    const named = ['suspended', 'staff', 'other'].map((group) => [
      group,
      { claims: new Claims({ groups: ['users', group] }) },
    ]);
    const { records, find, status } = setup({
      tokens: Object.fromEntries(named),
      block: ['jwt:groups=suspended'],
      exempt: ['jwt:groups=staff'],
      customers: [{ kind: 'jwt', name: 'groups' }],
    });
    await records.put([{ kind: 'customer', client: 'jwt:groups=users', value: { plan: 'pro' } }]);

    assert.equal(await status(by('suspended')), 403);
    assert.equal((await find(by('staff'))).isExempt, true);
    const { refusal, isExempt, customer } = await find(by('other'));
    assert.deepEqual([refusal, isExempt, customer], [undefined, false, undefined]);
  });

  it('with an unpaired surrogate do not identify the client of another token', async () => {
    const subjects = { broken: '\u{d800}', other: '\u{fffd}' };
    const named = Object.entries(subjects).map(([name, sub]) => [
      name,
      { claims: new Claims({ sub }) },
    ]);
    const { records, find } = setup({ tokens: Object.fromEntries(named), customers: [SUB] });
    await records.put([{ kind: 'customer', client: 'jwt:sub=%uD800', value: { plan: 'pro' } }]);
    assert.equal((await find(by('broken'))).customer?.plan, 'pro');
    assert.equal((await find(by('other'))).customer, undefined);
  });
});

it('the file takes an address with ip=, as the admin API does', () => {
  assert.deepEqual(pattern('ip=203.0.113.7'), pattern('203.0.113.7'));
  assert.deepEqual(pattern('ip=2001:db8::/32'), pattern('2001:db8::/32'));
});
