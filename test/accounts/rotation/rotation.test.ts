/** The rotation of a key through the admin API of one instance, judged by real requests. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import type { Reply } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import { problemOf } from '../../support/instances/admin-server.ts';
import { startShop } from '../../support/instances/shop.ts';
import { startIssuer } from '../../support/stand-ins/issuer.ts';

const FUTURE = '2999-01-01T00:00:00Z';
const FIELDS = { label: 'ACME', plan: 'pro', team: 'acme', firstDay: 17, expires: FUTURE };
const LIMITS = {
  api: { key: 'header:x-api-key|ip', rate: '600/1m', plans: { pro: { rate: '1500/1m' } } },
  paths: { key: ['path', 'header:x-api-key'], rate: '500/1mo' },
  team: { key: 'customer:team|header:x-api-key', rate: '9000/1m' },
  address: { key: 'ip', rate: '9000/1m' },
};
/** No route requires a customer, so only the rotation can refuse a key. */
const CONFIG = {
  customers: 'header:x-api-key',
  routes: [{ respond: {}, limits: Object.keys(LIMITS) }],
  limits: LIMITS,
};

const idOf = (key: string): string => `credential=${hashText(key)}`;

function bodyOf(reply: Reply): Record<string, unknown> {
  assert.equal(reply.status, 200, reply.text());
  return reply.json() as Record<string, unknown>;
}

function assertRefused(reply: Reply, status: number, detail: RegExp): void {
  assert.equal(reply.status, status, reply.text());
  assert.match(problemOf(reply).detail, detail);
}

/** Starts an instance with the customer `old`. */
async function start(settings: object = {}) {
  const shop = await startShop({ ...CONFIG, ...settings });
  const change = async (method: string, path: string, body?: object) =>
    bodyOf(await shop.admin(method, path, body));
  await change('PUT', '/v1/customers/old', FIELDS);
  return {
    ...shop,
    change,
    rotate: (from: string, key: string, grace: string, block?: string) =>
      shop.admin('POST', `/v1/customers/${idOf(from)}/rotate`, { key, grace, block }),
    statuses: (...keys: readonly string[]) => Promise.all(keys.map(shop.statusOf)),
    async labeled(text: string): Promise<string[]> {
      const { clients } = await change('POST', '/v1/customers/search', { text });
      return (clients as { client: string }[]).map(({ client }) => client);
    },
  };
}

describe('a rotation', () => {
  it('gives the new key the fields, the label and the overrides', async () => {
    await using shop = await start();
    const override = { rate: '7/1m', expires: FUTURE };
    await shop.change('PUT', `/v1/limits/api/overrides/${idOf('old')}`, override);
    await shop.change('PUT', '/v1/limits/paths/overrides/%2Fa,old', { rate: '3/1mo' });
    await shop.change('PUT', '/v1/limits/paths/overrides/%2Fb,other', { rate: '4/1mo' });

    const { endsAt: _, ...result } = bodyOf(await shop.rotate('old', 'new', '7d'));
    assert.deepEqual(result, {
      client: idOf('new'),
      ...FIELDS,
      previous: idOf('old'),
      hasEnded: false,
      isRepeat: false,
      blocked: false,
      copiedOverrides: ['api', 'paths'],
      restartedLimits: ['api', 'paths'],
    });
    assert.deepEqual(await shop.change('GET', '/v1/limits/api/overrides/new'), override);
    assert.deepEqual(await shop.change('GET', '/v1/customers/old'), FIELDS);
    assert.deepEqual(await shop.labeled('ACME'), [idOf('new')]);
    assert.deepEqual(await shop.statuses('old', 'new'), [200, 200]);

    const policyOf = async (path: string) => {
      const reply = await request({ port: shop.app.port, path, headers: { 'x-api-key': 'new' } });
      return String(reply.header('ratelimit-policy'));
    };
    assert.match(await policyOf('/a'), /"paths";q=3;/);
    assert.match(await policyOf('/b'), /"paths";q=500;/);
  });

  it('refuses the old key wherever a request has it', async () => {
    await using shop = await start();
    await shop.rotate('old', 'new', '0s');
    // The rotation must hold without the block that accompanies it.
    await shop.change('DELETE', `/v1/blocked/${idOf('old')}`);

    const { port } = shop.app;
    for (const sent of [
      { headers: { 'x-api-key': 'old' } },
      { headers: { 'x-api-key': 'new', authorization: 'Bearer old' } },
      { path: '/?api_key=old' },
    ]) {
      assertRefused(await request({ port, ...sent }), 403, /replaced by a new key/);
    }
    assert.equal(await shop.statusOf('new'), 200);
  });

  it('refuses the tokens of a customer that a claim identifies', async () => {
    await using issuer = await startIssuer();
    await using shop = await startShop({ ...CONFIG, jwt: issuer.jwt, customers: 'jwt:sub' });
    await shop.admin('PUT', '/v1/customers/jwt:sub=old', {});
    const rotation = { key: 'new', grace: '0s' };
    bodyOf(await shop.admin('POST', '/v1/customers/jwt:sub=old/rotate', rotation));
    bodyOf(await shop.admin('DELETE', '/v1/blocked/jwt:sub=old'));

    const statusOf = async (sub: string): Promise<number> => {
      const headers = { authorization: `Bearer ${await issuer.sign({ sub })}` };
      return (await request({ port: shop.app.port, headers })).status;
    };
    assert.deepEqual([await statusOf('old'), await statusOf('new')], [403, 200]);
  });

  it('ends only when it is undone', async () => {
    await using shop = await start();
    await shop.rotate('old', 'new', '0s');
    await shop.change('DELETE', `/v1/blocked/${idOf('old')}`);
    await shop.change('DELETE', '/v1/customers/old');
    assertRefused(await shop.admin('POST', '/v1/customers', { key: 'old' }), 409, /rotated/);
    await shop.change('PUT', '/v1/customers', { customers: { old: {} } });
    await shop.change('PUT', '/v1/exempt/header:x-api-key=old', {});
    assert.equal(await shop.statusOf('old'), 403);

    await shop.change('DELETE', '/v1/customers/old/rotation');
    assert.deepEqual(await shop.statuses('old', 'new'), [200, 200]);
    assertRefused(await shop.admin('GET', '/v1/customers/old/rotation'), 404, /not been rotated/);
  });

  it('does not let the old key outlast the keys that replace it', async () => {
    await using shop = await start();
    await shop.rotate('old', 'new', '7d');
    const { warning } = bodyOf(await shop.rotate('new', 'newest', '1d'));
    assert.match(String(warning), /was still in its grace period/);
    const all = ['old', 'new', 'newest'];

    await shop.change('PUT', `/v1/blocked/${idOf('newest')}`, {});
    assert.deepEqual(await shop.statuses(...all), [403, 403, 403]);
    await shop.change('DELETE', `/v1/blocked/${idOf('newest')}`);
    assert.deepEqual(await shop.statuses(...all), [200, 200, 200]);
    await shop.change('DELETE', '/v1/customers/newest');
    assert.deepEqual(await shop.statuses('old', 'new'), [403, 403]);
  });

  it('changes nothing for a key that is not new, or for invalid input', async () => {
    await using shop = await start();
    await shop.change('PUT', '/v1/customers', { customers: { other: {}, gone: {}, first: {} } });
    await shop.change('DELETE', '/v1/customers/gone');
    await shop.change('PUT', `/v1/blocked/${idOf('leaked')}`, {});
    await shop.rotate('first', 'second', '1d');

    assertRefused(await shop.rotate('old', 'other', '0s'), 409, /already registered/);
    assertRefused(await shop.rotate('old', 'gone', '0s'), 409, /removed/);
    assertRefused(await shop.rotate('old', 'leaked', '0s'), 409, /is blocked/);
    assertRefused(await shop.rotate('old', 'first', '0s'), 409, /rotated before/);
    assertRefused(await shop.rotate('old', 'old', '0s'), 400, /equals the old key/);
    assertRefused(await shop.rotate('old', 'ACME', '0s'), 400, /is the label/);
    assertRefused(await shop.rotate('old', ' ', '0s'), 400, /empty/);
    assertRefused(await shop.rotate('old', 'new', '7'), 400, /not a duration/);
    assertRefused(await shop.rotate('old', 'new', '99999999d'), 400, /too long/);
    assertRefused(await shop.rotate('unknown', 'new', '0s'), 404, /no such customer/);
    const withoutGrace = await shop.admin('POST', '/v1/customers/old/rotate', { key: 'new' });
    assertRefused(withoutGrace, 400, /grace/);
    assert.equal((await shop.admin('GET', '/v1/customers/old/rotation')).status, 404);
  });

  it('names what it cannot copy', async () => {
    const api = { ...LIMITS.api, overrides: [{ key: 'old', rate: '9/1m' }] };
    await using shop = await start({ limits: { ...LIMITS, api } });
    await shop.change('PUT', '/v1/exempt/header:x-api-key=old', {});
    await shop.change('PUT', `/v1/limits/paths/overrides/%2F${'a'.repeat(200)},old`, {
      rate: '3/1mo',
    });

    const warning = String(bodyOf(await shop.rotate('old', 'new', '1d'))['warning']);
    assert.match(warning, /configuration file overrides the limit "api"/);
    assert.match(warning, /"paths" has overrides whose whole key is a hash/);
    assert.match(warning, /old key is exempt/);
  });
});

describe('during a grace period', () => {
  const warningOf = (body: Record<string, unknown>): string => String(body['warning']);
  const ofOldKey = (text: string): RegExp => new RegExp(`old key ${idOf('old')} ${text}`);

  async function startRotated() {
    const shop = await start();
    bodyOf(await shop.rotate('old', 'new', '7d'));
    return {
      ...shop,
      async found(text: string): Promise<Record<string, unknown> | undefined> {
        const { matches } = await shop.change('POST', '/v1/search', { text });
        return (matches as Record<string, unknown>[])[0];
      },
    };
  }

  it('a change of the new key says that the old key keeps its fields', async () => {
    await using shop = await startRotated();
    const downgrade = await shop.change('PATCH', '/v1/customers/new', { plan: null });
    assert.match(warningOf(downgrade), ofOldKey('works until .*, and keeps its plan '));
    assert.doesNotMatch(
      warningOf(await shop.change('PATCH', '/v1/customers/new', { label: 'ACME Corp' })),
      /old key/,
    );

    await shop.rotate('old', 'new', '0s');
    const late = await shop.change('PATCH', '/v1/customers/new', { team: 'other' });
    assert.doesNotMatch(warningOf(late), /old key/);
  });

  it('the block or the removal of the new key names the old key', async () => {
    await using shop = await startRotated();
    const blocked = await shop.change('PUT', `/v1/blocked/${idOf('new')}`, {});
    assert.match(warningOf(blocked), ofOldKey('.* is refused, too'));

    const unblocked = await shop.admin('DELETE', `/v1/blocked/${idOf('old')}`);
    assertRefused(unblocked, 404, new RegExp(idOf('new')));
    assert.equal((await shop.found(idOf('old')))?.['blocked'], true);
    await shop.change('DELETE', `/v1/blocked/${idOf('new')}`);

    const removed = await shop.change('DELETE', '/v1/customers/new');
    assert.match(warningOf(removed), ofOldKey('.* is refused, too .*unrotate'));
    await shop.change('DELETE', '/v1/customers/old/rotation');
    assert.equal(await shop.statusOf('old'), 200);
  });

  it('a search for the label names the old key, which the customer may still use', async () => {
    await using shop = await startRotated();
    assert.deepEqual((await shop.found('ACME'))?.['oldKeys'], [idOf('old')]);

    await shop.rotate('old', 'new', '0s');
    assert.equal((await shop.found('ACME'))?.['oldKeys'], undefined);
  });

  it('a second rotation moves the end that the first key shows', async () => {
    await using shop = await startRotated();
    const { endsAt } = bodyOf(await shop.rotate('new', 'newest', '1d'));
    assert.equal((await shop.change('GET', '/v1/customers/old/rotation'))['endsAt'], endsAt);
  });
});

describe('a repeated rotation', () => {
  it('can shorten the grace period, but not extend it', async () => {
    await using shop = await start();
    const { endsAt } = bodyOf(await shop.rotate('old', 'new', '1d'));
    // The second name is what the label stands for by now.
    for (const name of ['old', 'new']) {
      const repeated = bodyOf(await shop.rotate(name, 'new', '7d'));
      assert.deepEqual([repeated['endsAt'], repeated['isRepeat']], [endsAt, true]);
    }
    assertRefused(await shop.rotate('old', 'another', '0s'), 409, /already been rotated/);
    assert.equal(await shop.statusOf('old'), 200);

    await shop.rotate('new', 'new', '0s');
    assert.equal(bodyOf(await shop.rotate('old', 'new', '7d'))['hasEnded'], true);
    assert.deepEqual(await shop.statuses('old', 'new'), [403, 200]);
  });

  it('undoes no later change of the new key', async () => {
    await using shop = await start();
    await shop.change('PUT', `/v1/limits/api/overrides/${idOf('old')}`, { rate: '7/1m' });
    await shop.change('PUT', `/v1/blocked/${idOf('old')}`, {});
    await shop.rotate('old', 'new', '0s', 'keep');
    await shop.change('DELETE', `/v1/blocked/${idOf('new')}`);
    await shop.change('DELETE', '/v1/limits/api/overrides/new');
    await shop.change('DELETE', '/v1/customers/new');

    const { warning } = bodyOf(await shop.rotate('old', 'new', '0s', 'keep'));
    assert.match(String(warning), /has since been removed/);
    for (const path of ['customers', 'blocked', 'limits/api/overrides']) {
      assert.equal((await shop.admin('GET', `/v1/${path}/${idOf('new')}`)).status, 404, path);
    }
  });
});

describe('the rotation of a key that is shut out', () => {
  const block = { reason: 'unpaid invoice', expires: FUTURE };
  const ways = {
    'a block': [`/v1/blocked/${idOf('old')}`, block],
    'an override': [`/v1/limits/api/overrides/${idOf('old')}`, { deny: true }],
  } as const;

  for (const [way, [path, value]] of Object.entries(ways)) {
    for (const [choice, status] of Object.entries({ keep: 403, lift: 200 })) {
      it(`by ${way} needs a choice, and can ${choice} it`, async () => {
        await using shop = await start();
        await shop.change('PUT', path, value);
        assertRefused(await shop.rotate('old', 'new', '1d'), 409, /say whether/);

        bodyOf(await shop.rotate('old', 'new', '1d', choice));
        assert.deepEqual(await shop.statuses('old', 'new'), [403, status]);
        if (choice === 'lift') return;
        assert.deepEqual(await shop.change('GET', path.replace(idOf('old'), idOf('new'))), value);
      });
    }
  }

  it('by its team cannot lift that', async () => {
    await using shop = await start();
    await shop.change('PUT', '/v1/blocked/customer:team=acme', {});
    const withoutChoice = await shop.rotate('old', 'new', '1d');
    assertRefused(withoutChoice, 409, /team is blocked/);
    assert.match(withoutChoice.text(), /--keep-block/);
    assert.doesNotMatch(withoutChoice.text(), /--lift-block/);
    assertRefused(await shop.rotate('old', 'new', '1d', 'lift'), 409, /does not lift/);

    assert.equal(bodyOf(await shop.rotate('old', 'new', '1d', 'keep'))['blocked'], true);
    assert.equal(await shop.statusOf('new'), 403);
  });

  const api = { ...LIMITS.api, overrides: [{ key: 'old', deny: true }] };
  for (const settings of [{ block: ['header:x-api-key=old'] }, { limits: { ...LIMITS, api } }]) {
    it(`by ${Object.keys(settings)} in the file cannot keep that`, async () => {
      await using shop = await start(settings);
      assertRefused(await shop.rotate('old', 'new', '1d'), 409, /say whether/);
      assertRefused(await shop.rotate('old', 'new', '1d', 'keep'), 409, /cannot copy/);

      bodyOf(await shop.rotate('old', 'new', '1d', 'lift'));
      assert.deepEqual(await shop.statuses('old', 'new'), [403, 200]);
    });
  }
});

it('a rotation needs the scopes customers and block, and all for overrides', async () => {
  const may = { customers: ['customers'], block: ['block'], both: ['customers', 'block'] };
  const tokens = Object.fromEntries(
    Object.entries({ ...may, all: ['all'] }).map(([name, scopes]) => [
      name,
      { token: `a-long-enough-token-${name}`, may: scopes },
    ]),
  );
  await using shop = await startShop({ ...CONFIG, admin: { listen: '127.0.0.1:0', tokens } });
  const statusAs = async (name: string, method: string, path: string, body?: object) => {
    const authorization = `Bearer a-long-enough-token-${name}`;
    const headers = { authorization, 'content-type': 'application/json' };
    const sent = { method, path, headers, ...(body && { body: JSON.stringify(body) }) };
    return (await request({ port: shop.app.adminPort, ...sent })).status;
  };
  const rotateAs = (name: string, from: string) =>
    statusAs(name, 'POST', `/v1/customers/${from}/rotate`, { key: `${from}2`, grace: '0s' });
  await statusAs('all', 'PUT', '/v1/customers', { customers: { a: {}, b: {} } });
  await statusAs('all', 'PUT', `/v1/limits/api/overrides/${idOf('b')}`, { rate: '7/1m' });

  assert.deepEqual([await rotateAs('customers', 'a'), await rotateAs('block', 'a')], [403, 403]);
  assert.equal(await rotateAs('both', 'b'), 403);
  assert.deepEqual([await shop.statusOf('a'), await shop.statusOf('b')], [200, 200]);
  assert.deepEqual([await rotateAs('both', 'a'), await rotateAs('all', 'b')], [200, 200]);

  const undoAs = (name: string) => statusAs(name, 'DELETE', '/v1/customers/a/rotation');
  assert.deepEqual([await undoAs('customers'), await undoAs('block')], [403, 403]);
  assert.equal(await undoAs('both'), 200);
});
