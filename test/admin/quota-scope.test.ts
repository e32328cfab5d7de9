/**
 * The scope `quotas` changes how much one client may use, but never whether it gets in.
 * `scopes.system-test.ts` checks which routes accept the scope.
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { hashText } from '../../src/request/keys/key-hash.ts';
import type { Reply } from '../support/clients/http.ts';
import { request } from '../support/clients/http.ts';
import { problemOf } from '../support/instances/admin-server.ts';
import { startInProcess } from '../support/instances/app.ts';
import { runInProcess } from '../support/instances/command.ts';
import { startRedis } from '../support/servers/redis.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';

const SCOPES = { root: ['all'], support: ['read', 'quotas'], oncall: ['quotas', 'block'] };
type Token = keyof typeof SCOPES;

const tokenOf = (name: string): string => `the-token-with-the-name-${name}`;
const key = 'header:x-api-key';
const LIMITS = {
  api: {
    key,
    rate: '2/1h',
    plans: { suspended: { deny: true } },
    overrides: [{ key: 'evil-*', deny: true }],
  },
  listed: {
    key,
    rate: '2/1h',
    overrides: [
      { key: 'partner', rate: '5/1h' },
      { key: '*', deny: true },
    ],
  },
  networks: {
    key: 'ip',
    ipv4Prefix: 24,
    rate: '2/1h',
    overrides: [
      { key: '192.0.2.0/28', unlimited: true },
      { key: '*', deny: true },
    ],
  },
  monthly: { key: 'customer:team', rate: '100/1mo', plans: { suspended: { deny: true } } },
  site: { key: 'global', rate: '100/1mo' },
  methods: { key: ['method', 'path'], rate: '100/1mo' },
  mixed: { key: `${key}|global`, rate: '2/1h' },
  parallel: { key, algorithm: 'concurrency', max: 2 },
  login: { key, rate: '1/1h', ban: '1d' },
};

/** Starts an instance that has a route for each limit. */
async function start(redisUrl: string) {
  const tokens = Object.fromEntries(
    Object.entries(SCOPES).map(([name, may]) => [name, { token: tokenOf(name), may }]),
  );
  const app = await startInProcess({
    admin: { listen: '127.0.0.1:0', tokens },
    redis: { url: redisUrl, timeout: PATIENCE },
    customers: key,
    routes: Object.keys(LIMITS).map((name) => ({
      match: { path: `/${name}` },
      respond: {},
      limits: [name],
    })),
    limits: LIMITS,
  });
  return {
    call: (token: Token, method: string, path: string, body?: object) =>
      request({
        port: app.adminPort,
        method,
        path,
        headers: { authorization: `Bearer ${tokenOf(token)}`, 'content-type': 'application/json' },
        ...(body && method !== 'DELETE' && { body: JSON.stringify(body) }),
      }),
    send: (limit: string, apiKey: string) =>
      request({ port: app.port, path: `/${limit}`, headers: { 'x-api-key': apiKey } }),
    run: (...args: string[]) =>
      runInProcess([...args, '--admin', `127.0.0.1:${app.adminPort}`], {
        env: { SLUICE_ADMIN_TOKEN: tokenOf('support') },
      }),
    [Symbol.asyncDispose]: () => app[Symbol.asyncDispose](),
  };
}

const overrideOf = (limit: string, name: string): string =>
  `/v1/limits/${limit}/overrides/${encodeURIComponent(name)}`;
const countersOf = (limit: string, name: string): string =>
  `/v1/limits/${limit}/keys/${encodeURIComponent(name)}`;

const RATE = { rate: '9/1h' };

function assertNeedsAll(reply: Reply, because: RegExp): void {
  assert.equal(reply.status, 403, reply.text());
  const { detail } = problemOf(reply);
  assert.match(detail, /the token support lacks the scope "all", which is needed because /);
  assert.match(detail, because);
}

describe('the scope quotas', () => {
  let redis: Awaited<ReturnType<typeof startRedis>>;
  let here: Awaited<ReturnType<typeof start>>;

  before(async () => {
    redis = await startRedis();
    here = await start(redis.url);
  });
  after(async () => {
    await here?.[Symbol.asyncDispose]();
    await redis[Symbol.asyncDispose]();
  });

  const support = (method: string, path: string, body?: object) =>
    here.call('support', method, path, body);
  const root = async (method: string, path: string, body?: object): Promise<void> => {
    const reply = await here.call('root', method, path, body);
    assert.equal(reply.status, 200, reply.text());
  };
  const adjust = (limit: string, client: string) =>
    support('POST', `/v1/limits/${limit}/usage/adjustments`, {
      adjustments: [{ client, units: 5, id: 'ticket-1', reason: 'missed calls' }],
    });
  const statusOf = async (limit: string, apiKey: string) => (await here.send(limit, apiKey)).status;

  it('resets a quota, sets and removes numbers, and adjusts usage', async () => {
    await root('PUT', '/v1/customers/ada', { team: 'acme' });
    for (let i = 0; i < 2; i++) await here.send('api', 'ada');
    assert.equal(await statusOf('api', 'ada'), 429);
    const reset = await support('DELETE', countersOf('api', 'ada'));
    assert.deepEqual(reset.json(), { limit: 'api', key: 'ada', existed: true });
    assert.equal(await statusOf('api', 'ada'), 200);

    for (const [limit, name, body] of [
      ['api', 'ada', { ...RATE, unlessInFile: true, expires: '2100-01-01T00:00:00Z' }],
      ['api', hashText('ada'), { ...RATE, deny: false, unlimited: false }],
      ['mixed', 'ada', RATE],
      ['monthly', 'acme', { rate: '500/1mo' }],
      ['parallel', 'ada', { max: 5 }],
    ] as const) {
      for (const method of ['PUT', 'PUT', 'DELETE']) {
        const reply = await support(method, overrideOf(limit, name), body);
        assert.equal(reply.status, 200, `${method} ${limit}: ${reply.text()}`);
      }
    }
    assert.equal((await support('DELETE', overrideOf('api', 'ada'))).status, 404);
    assert.equal((await adjust('monthly', 'acme')).status, 200);
  });

  it('neither denies nor exempts a key', async () => {
    const path = overrideOf('api', 'bob');
    assertNeedsAll(await support('PUT', path, { deny: true }), /new override sets deny/);
    assertNeedsAll(await support('PUT', path, { unlimited: true }), /new override sets unlimited/);
    assert.equal((await support('PUT', path, { rate: '0/1h' })).status, 400);
    assert.equal((await support('PUT', overrideOf('parallel', 'bob'), { max: 0 })).status, 400);
    assert.equal((await support('PUT', overrideOf('api', 'b*'), RATE)).status, 400);
    assert.equal((await support('GET', path)).status, 404);
  });

  for (const field of ['deny', 'unlimited']) {
    it(`neither replaces nor removes an override with ${field}`, async () => {
      const path = overrideOf('api', `with-${field}`);
      await root('PUT', path, { [field]: true });

      const because = new RegExp(`stored override sets ${field}`);
      assertNeedsAll(await support('PUT', path, RATE), because);
      assertNeedsAll(
        await support('PUT', path, { ...RATE, expires: '2000-01-01T00:00:00Z' }),
        because,
      );
      assertNeedsAll(await support('DELETE', path), because);
      assert.deepEqual((await support('GET', path)).json(), { [field]: true });
    });
  }

  it('lets no key in that a final * denies', async () => {
    assertNeedsAll(await support('PUT', overrideOf('listed', 'stranger'), RATE), /denied/);
    assert.equal(await statusOf('listed', 'stranger'), 403);

    // The file allows only the first addresses of this network.
    assertNeedsAll(await support('PUT', overrideOf('networks', '192.0.2.0/24'), RATE), /denied/);

    const guest = overrideOf('listed', 'guest');
    await root('PUT', guest, { ...RATE, expires: '2100-01-01T00:00:00Z' });
    assertNeedsAll(await support('PUT', guest, RATE), /denied/);
    assertNeedsAll(await support('DELETE', guest), /denied/);
    assert.equal((await support('DELETE', countersOf('listed', 'guest'))).status, 200);
  });

  it('lets no key in that its plan denies', async () => {
    await root('PUT', '/v1/teams/debtor', { plan: 'suspended' });
    await root('PUT', '/v1/customers/cy', { team: 'debtor' });
    assertNeedsAll(await support('PUT', overrideOf('api', hashText('cy')), RATE), /denied/);
    assert.equal(await statusOf('api', 'cy'), 403);

    await root('PUT', '/v1/customers/dan', { team: 'partly' });
    await root('PUT', '/v1/customers/eve', { team: 'partly', plan: 'suspended' });
    const ofTeam = await support('PUT', overrideOf('monthly', 'partly'), { rate: '500/1mo' });
    assertNeedsAll(ofTeam, /denied/);
    assert.equal(await statusOf('monthly', 'eve'), 403);
  });

  it('lets no key in that a pattern denies, even by its hash', async () => {
    assert.equal((await support('PUT', overrideOf('api', 'evil-1'), RATE)).status, 400);
    const byHash = await support('PUT', overrideOf('api', hashText('evil-1')), RATE);
    assert.match(byHash.text(), /"warning":"this override has no effect if a pattern/);
    assert.equal(await statusOf('api', 'evil-1'), 403);
  });

  it('neither resets nor adjusts a denied key', async () => {
    await root('PUT', '/v1/customers/fay', { team: 'denied' });
    await root('PUT', overrideOf('monthly', 'denied'), { deny: true });

    assertNeedsAll(await support('DELETE', countersOf('monthly', 'denied')), /denied/);
    assertNeedsAll(await support('DELETE', countersOf('api', 'evil-2')), /denied/);
    assertNeedsAll(await adjust('monthly', 'denied'), /this key is denied \(denied\)/);
  });

  it('changes no key that clients share', async () => {
    const because = /clients share this key/;
    assertNeedsAll(await support('PUT', overrideOf('site', 'global'), { rate: '1/1mo' }), because);
    assertNeedsAll(await support('DELETE', countersOf('site', 'global')), because);
    assertNeedsAll(await support('DELETE', countersOf('mixed', 'global=global')), because);

    await here.send('methods', 'ada');
    const adjusted = await eventually('the usage is stored', async () => {
      const reply = await adjust('methods', 'GET,/methods');
      return reply.status === 404 ? undefined : reply;
    });
    assertNeedsAll(adjusted, because);
  });

  it('ends no ban, and says so', async () => {
    const isBanned = async () => /is banned/.test((await here.send('login', 'gus')).text());
    for (let i = 0; i < 2; i++) await here.send('login', 'gus');
    assert.ok(await isBanned());

    const reset = ['quota', 'header:x-api-key=gus', '--limit', 'login', '--reset'];
    const first = await here.run(...reset);
    assert.equal(first.code, 0, first.stderr);
    assert.match(first.stdout, /login: reset the quota of \S+, but its ban stays\n/);
    assert.match(first.stderr, /warning: the ban stays, because .* the scope "block"/);
    assert.ok(await isBanned());

    const second = await here.run(...reset);
    assert.equal(second.code, 1);
    assert.match(second.stderr, /warning: the ban stays/);

    assert.equal((await support('PUT', overrideOf('login', 'gus'), RATE)).status, 200);
    assert.ok(await isBanned());

    await here.call('oncall', 'DELETE', countersOf('login', 'gus'));
    assert.equal(await statusOf('login', 'gus'), 200);
  });

  it('respects a denial that another instance has just stored', async () => {
    await using there = await start(redis.url);
    const attempts = [
      (name: string) => support('PUT', overrideOf('api', name), RATE),
      (name: string) => support('DELETE', overrideOf('api', name)),
      (name: string) => support('DELETE', countersOf('api', name)),
    ];
    for (const [i, attempt] of attempts.entries()) {
      await root('PUT', overrideOf('api', `late-${i}`), RATE);
      await there.call('root', 'PUT', overrideOf('api', `late-${i}`), { deny: true });
      assertNeedsAll(await attempt(`late-${i}`), /deny|denied/);
    }

    await root('PUT', '/v1/customers/hal', {});
    await there.call('root', 'PUT', '/v1/customers/hal', { plan: 'suspended' });
    assertNeedsAll(await support('PUT', overrideOf('api', 'hal'), RATE), /denied/);
  });

  it('never replaces a denial that is stored at the same time', async () => {
    await using there = await start(redis.url);
    for (let i = 0; i < 20; i++) {
      const path = overrideOf('api', `race-${i}`);
      await root('PUT', path, RATE);
      await Promise.all([
        support(i % 2 === 0 ? 'PUT' : 'DELETE', path, { rate: '7/1h' }),
        there.call('root', 'PUT', path, { deny: true }),
      ]);
      assertNeedsAll(await support('DELETE', path), /stored override sets deny/);
    }
  });
});

it('the scope quotas changes no override without the latest records', async () => {
  await using redis = await startRedis();
  await using here = await start(redis.url);
  await here.call('root', 'PUT', overrideOf('api', 'ada'), RATE);
  await redis.stop();

  for (const method of ['PUT', 'DELETE']) {
    const reply = await here.call('support', method, overrideOf('api', 'ada'), RATE);
    assert.match(problemOf(reply).detail, /^nothing was changed, .* the latest changes of records/);
  }
});
