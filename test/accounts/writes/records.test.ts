/** Customers, overrides, and blocked and exempt clients through the admin API. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { StoreError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import type { RecordStore } from '../../../src/customers/records/record-store.ts';
import { MemoryRecordStore } from '../../../src/customers/records/record-store.ts';
import { Records } from '../../../src/customers/records/records.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import type { Reply } from '../../support/clients/http.ts';
import { formatRequest } from '../../support/clients/http.ts';
import { RawClient } from '../../support/clients/raw-http.ts';
import type { AdminOptions } from '../../support/instances/admin-server.ts';
import { problemOf, startAdminOnly } from '../../support/instances/admin-server.ts';
import { eventually } from '../../support/time/eventually.ts';

interface Api extends AsyncDisposable {
  send(
    method: string,
    path: string,
    body?: object,
    headers?: Record<string, string>,
  ): Promise<Reply>;
}

async function start(options: AdminOptions = {}): Promise<Api> {
  const running = await startAdminOnly(options);
  return {
    send: (method, path, body, headers = {}) =>
      running.call({
        method,
        path,
        headers: { ...(body && { 'content-type': 'application/json' }), ...headers },
        ...(body && { body: JSON.stringify(body) }),
      }),
    [Symbol.asyncDispose]: () => running[Symbol.asyncDispose](),
  };
}

async function clientsOf(api: Api, path: string): Promise<readonly { readonly client: string }[]> {
  return ((await api.send('GET', path)).json() as { clients: { client: string }[] }).clients;
}

describe('records', () => {
  it('of blocked clients are listed with those of the file, and deleted', async () => {
    await using api = await start();
    const entry = { reason: 'scraping', expires: '2999-01-01T00:00:00Z' };
    assert.equal((await api.send('PUT', '/v1/blocked/203.0.113.7', entry)).status, 200);
    assert.deepEqual(await clientsOf(api, '/v1/blocked'), [
      { client: 'ip=192.0.2.0/24', source: 'file' },
      { client: 'ip=203.0.113.7', ...entry },
    ]);
    assert.deepEqual((await api.send('GET', '/v1/blocked/ip%3D203.0.113.7')).json(), entry);
    // Many clients always send this header.
    const json = { 'content-type': 'application/json' };
    assert.equal(
      (await api.send('DELETE', '/v1/blocked/203.0.113.7', undefined, json)).status,
      200,
    );
    assert.equal((await api.send('DELETE', '/v1/blocked/203.0.113.7')).status, 404);
    const inFile = await api.send('DELETE', '/v1/blocked/192.0.2.0%2F24');
    assert.match(problemOf(inFile).hint ?? '', /configuration file/);
  });

  it('of blocks are reported as removed if the bans cannot be ended', async () => {
    const fail = (): never => {
      throw new StoreError('SLUICE_STORE_TIMEOUT', 'no answer');
    };
    const endBans = async () => fail();
    await using api = await start({
      keys: {
        peek: fail,
        reset: fail,
        remainingBanMs: fail,
        quotaOf: fail,
        endBan: fail,
        endBans,
      },
    });
    const path = '/v1/blocked/203.0.113.7';
    await api.send('PUT', path, {});

    const bans = 'bans may remain, because the store is unreachable: no answer';
    assert.equal(
      problemOf(await api.send('DELETE', path)).detail,
      `the block is removed, but ${bans}`,
    );
    assert.equal(problemOf(await api.send('DELETE', path)).detail, bans);
  });

  it('end when they expire', async () => {
    await using api = await start();
    await api.send('PUT', '/v1/exempt/203.0.113.7', { expires: '2020-01-01T00:00:00Z' });
    assert.deepEqual(await clientsOf(api, '/v1/exempt'), []);
    assert.equal((await api.send('GET', '/v1/exempt/203.0.113.7')).status, 404);
  });

  it('do not block trusted proxies, and name the place of an API key', async () => {
    await using api = await start();
    assert.match(
      problemOf(await api.send('PUT', '/v1/blocked/sk-stolen', {})).hint ?? '',
      /header:<name>=<value>/,
    );
    assert.match(
      problemOf(await api.send('PUT', '/v1/blocked/10.0.0.5', {})).detail,
      /trusted proxy/,
    );
    assert.equal((await api.send('PUT', '/v1/exempt/10.0.0.5', {})).status, 200);
  });

  it('of customers are named by the first source, and never contain credentials', async () => {
    await using api = await start();
    assert.equal(
      (await api.send('PUT', '/v1/customers/42', { plan: 'pro', label: 'ACME' })).status,
      200,
    );
    const [customer] = await clientsOf(api, '/v1/customers');
    assert.deepEqual(customer, {
      client: `header:x-customer=${hashText('42')}`,
      plan: 'pro',
      label: 'ACME',
    });
    assert.equal(
      (await api.send('GET', `/v1/customers/${encodeURIComponent(customer?.client ?? '')}`)).status,
      200,
    );
    assert.match(
      problemOf(await api.send('PUT', '/v1/customers/42', { plan: 'prro' })).detail,
      /plan "prro"/,
    );
    assert.equal((await api.send('PUT', '/v1/customers/42', { plna: 'pro' })).status, 400);
    assert.equal(
      (await api.send('PUT', '/v1/customers/42', { label: 'x'.repeat(5_000) })).status,
      400,
    );
  });

  it('of customers get no plan that no request could have', async () => {
    await using api = await start();
    const pro = { plan: 'pro' };
    for (const client of ['ip=203.0.113.7', 'ip=203.0.113.0/24', 'jwt:sub=42']) {
      const path = `/v1/customers/${encodeURIComponent(client)}`;
      const replies = [
        await api.send('PUT', path, pro),
        await api.send('PUT', '/v1/customers', { customers: { [client]: pro } }),
      ];
      assert.deepEqual(
        replies.map(({ status }) => status),
        [400, 400],
      );
      for (const reply of replies) assert.match(problemOf(reply).detail, /header:x-customer/);
      // Reports show the label of every key, also if it is not that of a customer.
      assert.equal((await api.send('PUT', path, { label: 'ACME' })).status, 200);
    }
  });

  it('of customers are imported completely or not at all, and listed in pages', async () => {
    await using api = await start();
    const customers = Object.fromEntries(
      Array.from({ length: 1_500 }, (_, i) => [`c${i}`, { plan: 'pro' }]),
    );
    const wrong = { customers: { ...customers, last: { plan: 'gone' } } };
    assert.equal((await api.send('PUT', '/v1/customers', wrong)).status, 400);
    assert.deepEqual(await clientsOf(api, '/v1/customers'), []);
    assert.deepEqual((await api.send('PUT', '/v1/customers', { customers })).json(), {
      imported: 1_500,
    });
    const first = (await api.send('GET', '/v1/customers')).json() as {
      clients: object[];
      next: string;
    };
    const rest = (
      await api.send('GET', `/v1/customers?after=${encodeURIComponent(first.next)}`)
    ).json();
    assert.equal(first.clients.length, 1_000);
    assert.deepEqual(
      [(rest as typeof first).clients.length, (rest as typeof first).next],
      [500, undefined],
    );
  });

  it('of customers are named by their hash if an import is invalid', async () => {
    await using api = await start();
    for (const client of ['secret/key', 'header:x-customer=secret/key']) {
      for (const record of [{ lable: 'ACME' }, { label: 42 }, 'ACME']) {
        const reply = await api.send('PUT', '/v1/customers', { customers: { [client]: record } });
        assert.equal(reply.status, 400);
        assert.doesNotMatch(reply.text(), /secret/);
        assert.ok(reply.text().includes(hashText('secret/key')), reply.text());
      }
    }
  });

  it('of overrides are checked like those of the file', async () => {
    await using api = await start();
    const path = '/v1/limits/per-client/overrides/203.0.113.7';
    assert.equal((await api.send('PUT', path, { rate: '5000/1m' })).text(), '{"rate":"5000/1m"}');
    assert.deepEqual((await api.send('GET', path)).json(), { rate: '5000/1m' });
    const detailOf = async (body: object) => problemOf(await api.send('PUT', path, body)).detail;
    assert.equal(await detailOf({ rate: '5000' }), '"5000" is not a rate');
    assert.equal(await detailOf({}), 'this override has no effect');
    assert.equal(await detailOf({ max: 5 }), 'max is not supported by sliding-window');
    assert.equal((await api.send('PUT', path.replace('203', '*'), { deny: true })).status, 400);
    for (const [key, counted] of [
      ['203.0.113.0%2F24', '203.0.113.0'],
      ['2001:db8::1', '2001:db8::/56'],
      ['64:ff9b::808:808', '8.8.8.8'],
    ] as const) {
      const wrong = await api.send('PUT', path.replace('203.0.113.7', key), { deny: true });
      assert.equal(problemOf(wrong).detail, `this limit counts the address as ${counted}`);
    }
    assert.equal(
      (await api.send('PUT', path.replace('per-client', 'per-clint'), { deny: true })).status,
      404,
    );
  });
});

describe('admin.tokens', () => {
  it('are logged by name with each change, also if a browser sends them', async () => {
    const lines: object[] = [];
    const info = (fields: object): void => void lines.push(fields);
    const tokens = { billing: 'a-token-of-billing', oncall: 'a-token-of-oncall' };
    await using api = await start({
      token: 'the-admin-token',
      tokens,
      logger: { ...silentLogger, info },
    });
    const headers = (authorization: string) => ({ authorization });
    await api.send('PUT', '/v1/customers/42', { plan: 'pro' }, headers(`Bearer ${tokens.billing}`));
    await api.send(
      'PUT',
      '/v1/blocked/203.0.113.7',
      {},
      headers(`Basic ${btoa(`me:${tokens.oncall}`)}`),
    );
    await api.send(
      'DELETE',
      '/v1/blocked/203.0.113.7',
      undefined,
      headers('Bearer the-admin-token'),
    );
    await api.send('POST', '/v1/reload', undefined, headers(`Bearer ${tokens.oncall}`));
    assert.equal(
      (await api.send('DELETE', '/v1/blocked/203.0.113.7', undefined, headers('Bearer other')))
        .status,
      401,
    );
    assert.deepEqual(lines, [
      { by: 'billing', record: `c:header:x-customer=${hashText('42')}`, value: { plan: 'pro' } },
      { by: 'oncall', record: 'b:ip=203.0.113.7', value: {} },
      { by: 'admin.token', record: 'b:ip=203.0.113.7', value: null },
      { by: 'oncall' },
    ]);
  });
});

it('a short block does not bring back a long one that a peer has lifted', async () => {
  const store: RecordStore = new MemoryRecordStore(systemClock);
  await using running = await startAdminOnly({ records: new Records(systemClock, store) });
  const headers = { 'content-type': 'application/json' };
  const block = { method: 'PUT', path: '/v1/blocked/203.0.113.7', headers };
  await running.call({ ...block, body: '{}' });

  store.catchUp = async () => {
    store.replica.write([{ storedId: 'b:ip=203.0.113.7', value: null }]);
  };
  const short = { expires: '2999-01-01T00:00:00Z' };
  assert.deepEqual((await running.call({ ...block, body: JSON.stringify(short) })).json(), short);
});

describe('the store learns that the caller of a change has given up', () => {
  const CHANGES = [
    ['PUT', '/v1/customers/known', {}],
    ['PUT', '/v1/customers', { customers: { known: {} } }],
  ] as const;

  for (const [method, path, body] of CHANGES) {
    it(`${method} ${path}`, async (t) => {
      const store: RecordStore = new MemoryRecordStore(systemClock);
      await using running = await startAdminOnly({ records: new Records(systemClock, store) });
      const headers = { 'content-type': 'application/json' };
      await running.call({ method: 'PUT', path: '/v1/customers/known', headers, body: '{}' });

      const stored = Promise.withResolvers<string[]>();
      const put = t.mock.method(store, 'put', () => stored.promise);
      const client = await RawClient.open(t, running.port);
      const options = { port: running.port, method, path, headers, body: JSON.stringify(body) };
      client.send(String(formatRequest(options)));
      const isAbandoned = await eventually('a write', () => put.mock.calls[0]?.arguments[1]);
      assert.equal(isAbandoned(), false);

      client.socket.destroy();
      await eventually('the disconnect is noticed', isAbandoned);
      stored.resolve([]);
    });
  }
});

describe('a change that arrives together with the disconnect of its caller is dropped', () => {
  const CHANGES = [
    ['PUT', '/v1/customers/known', { label: 'late' }],
    ['PATCH', '/v1/customers/known', { label: 'late' }],
    ['POST', '/v1/customers', { key: 'late' }],
  ] as const;

  for (const [method, path, body] of CHANGES) {
    it(`${method} ${path}`, async (t) => {
      const records = new Records(systemClock);
      await using running = await startAdminOnly({ records });
      const headers = { 'content-type': 'application/json' };
      await running.call({ method: 'PUT', path: '/v1/customers/known', headers, body: '{}' });
      const { digest } = records;

      const client = await RawClient.open(t, running.port);
      const options = { port: running.port, method, path, headers, body: JSON.stringify(body) };
      client.socket.end(formatRequest(options));
      await client.closed();
      await running.call({ path: '/v1/customers' });
      assert.equal(records.digest, digest);
    });
  }
});

describe('a revocation that arrives together with the disconnect of its caller applies', () => {
  for (const [method, path, status] of [
    ['DELETE', '/v1/customers/known', 404],
    ['PUT', '/v1/blocked/203.0.113.7', 200],
  ] as const) {
    it(`${method} ${path}`, async (t) => {
      await using running = await startAdminOnly({ records: new Records(systemClock) });
      const headers = { 'content-type': 'application/json' };
      await running.call({ method: 'PUT', path: '/v1/customers/known', headers, body: '{}' });

      const client = await RawClient.open(t, running.port);
      client.socket.end(formatRequest({ port: running.port, method, path, headers, body: '{}' }));
      await eventually('the change', async () => (await running.call({ path })).status === status);
    });
  }
});

describe('a late removal of an override that denies its key changes nothing', () => {
  const path = '/v1/limits/per-client/overrides/203.0.113.7';
  const headers = { 'content-type': 'application/json' };
  const denial = { method: 'PUT', path, headers, body: '{"deny":true}' };

  it('if its connection is older than the override', async (t) => {
    await using running = await startAdminOnly({ records: new Records(systemClock) });
    const client = await RawClient.open(t, running.port);
    await running.call({ path });
    assert.equal((await running.call(denial)).status, 200);

    client.send(String(formatRequest({ port: running.port, method: 'DELETE', path })));
    await client.closed();
    assert.deepEqual((await running.call({ path })).json(), { deny: true });
  });

  it('if its caller has disconnected', async (t) => {
    await using running = await startAdminOnly({ records: new Records(systemClock) });
    assert.equal((await running.call(denial)).status, 200);

    const client = await RawClient.open(t, running.port);
    client.socket.end(formatRequest({ port: running.port, method: 'DELETE', path }));
    await client.closed();
    assert.deepEqual((await running.call({ path })).json(), { deny: true });
  });
});

it('a removal does not deny that a record exists if the instance may lack it', async () => {
  const records = new Records(systemClock);
  await using running = await startAdminOnly({ records });
  records.expectSync(new Promise(() => {}));
  const remove = () => running.call({ method: 'DELETE', path: '/v1/customers/unknown' });

  const { status, detail } = problemOf(await remove());
  assert.equal(status, 503);
  assert.match(String(detail), /the removal is stored/);
  assert.equal((await remove()).status, 404);
});
