/** `POST /v1/search`: which clients a text finds, and what the search costs and reveals. */
import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { describe, it } from 'node:test';
import type { SearchResult } from '../../../src/accounts/search/search-schema.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { Records } from '../../../src/customers/records/records.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { startAdminOnly } from '../../support/instances/admin-server.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

const JSON_BODY = { 'content-type': 'application/json' };

function start(limits: Record<string, object>, more: object = {}): Promise<RunningApp> {
  const routes = [{ respond: {}, limits: Object.keys(limits) }];
  return startInProcess({ customers: 'header:x-api-key', routes, limits, ...more });
}

async function call(app: RunningApp, method: string, path: string, body?: object) {
  const content = body && { headers: JSON_BODY, body: JSON.stringify(body) };
  const reply = await request({ port: app.adminPort, method, path, ...content });
  assert.equal(reply.status, 200, JSON.stringify(reply.json()));
  return reply.json();
}

async function search(app: RunningApp, text: string): Promise<SearchResult> {
  return (await call(app, 'POST', '/v1/search', { text })) as SearchResult;
}

async function onlyMatch(app: RunningApp, text: string) {
  const [match, ...others] = (await search(app, text)).matches;
  assert.ok(match !== undefined && others.length === 0, text);
  return match;
}

async function status({ port }: RunningApp, headers = {}): Promise<number> {
  return (await request({ port, headers })).status;
}

describe('the search for a client', () => {
  it('finds the hash of a whole key, although a pattern matches every hash', async () => {
    const overrides = [{ key: 'header:x-internal=*', unlimited: true }];
    await using app = await start({
      api: { key: 'header:x-api-key|header:x-internal|ip', rate: '5/1h', overrides },
      parts: { key: ['header:a', 'header:b', 'header:c'], rate: '5/1h' },
    });
    await status(app, { a: '1', b: '2', c: '3' });
    const hash = hashText(['1', '2', '3'].map((value) => hashText(value)).join(','));

    const { matches } = await search(app, hash);

    const limits = matches.flatMap(({ quotas = [] }) => quotas.map(({ limit }) => limit));
    assert.ok(limits.includes('parts'), limits.join());
  });

  it('finds a client without a record by its key, its hash or its address', async () => {
    await using app = await start({
      api: { key: 'header:x-api-key|ip', rate: '5/1h', ipv4Prefix: 24 },
      tenant: { key: 'header:x-tenant', rate: '5/1h' },
    });
    await status(app);
    for (const key of ['key.secret', 'YWJj==', 'a,b*', '100%41']) {
      await status(app, { 'x-api-key': key });
      const { client, matchedBy, quotas: [quota] = [], skipped } = await onlyMatch(app, key);
      assert.deepEqual([matchedBy, quota?.counters[0]?.remaining], ['value', 4]);
      assert.deepEqual(skipped, [{ limit: 'tenant', reason: 'it counts by header:x-tenant' }]);

      for (const hash of [client, client.replace('credential=', '')]) {
        const byHash = await onlyMatch(app, hash);
        assert.deepEqual(
          [byHash.matchedBy, byHash.quotas?.map(({ key }) => key)],
          ['hash', [quota?.key]],
        );
      }
    }

    const { matchedBy, quotas: [quota] = [] } = await onlyMatch(app, '127.0.0.1');
    assert.deepEqual(
      [matchedBy, quota?.key, quota?.sharedBy],
      ['address', 'ip=127.0.0.0/24', 'network'],
    );
    for (const text of ['key.secre', 'Acme', hashText('nobody'), '192.0.2.7', '.*']) {
      assert.deepEqual((await search(app, text)).matches, [], text);
    }
  });

  it('skips a limit whose key has several parts, instead of showing a full quota', async () => {
    await using app = await start({
      api: { key: 'header:x-api-key', rate: '5/1h' },
      pair: { key: ['header:x-api-key', 'ip'], rate: '1/1h' },
    });
    const ada = { 'x-api-key': 'ada' };
    assert.deepEqual([await status(app, ada), await status(app, ada)], [200, 429]);

    const { quotas, skipped } = await onlyMatch(app, 'ada');
    assert.deepEqual(
      quotas?.map(({ limit }) => limit),
      ['api'],
    );
    assert.deepEqual(skipped, [{ limit: 'pair', reason: 'it counts by header:x-api-key and ip' }]);
  });

  it('shows only what is used if a hash does not reveal the plan', async () => {
    const overrides = [{ key: 'partner-*', rate: '9/1h' }];
    await using app = await start({ api: { key: 'header:x-api-key', rate: '5/1h', overrides } });
    await status(app, { 'x-api-key': 'partner-1' });

    const counterOf = async (text: string) => (await onlyMatch(app, text)).quotas?.[0]?.counters[0];
    const [byKey, byHash] = [await counterOf('partner-1'), await counterOf(hashText('partner-1'))];
    assert.deepEqual([byKey?.remaining, byKey?.limit], [8, 9]);
    assert.deepEqual([byHash?.used, byHash?.remaining, byHash?.limit], [1, undefined, undefined]);
    assert.deepEqual((await search(app, 'partner-2')).matches, []);
  });

  it('shows the quota of a team, a block, an exemption, and an override that denies', async () => {
    await using app = await start(
      { team: { key: 'customer:team|header:x-api-key', rate: '5/1h' } },
      { block: ['198.51.100.0/24'], exempt: ['header:x-api-key=friend'] },
    );
    await call(app, 'PUT', '/v1/customers/ada', { label: 'Ada', team: 'blue team' });
    await call(app, 'PUT', '/v1/blocked/credential=foe', {});
    await call(app, 'PUT', '/v1/limits/team/overrides/header:x-api-key=late', { deny: true });
    await status(app, { 'x-api-key': 'ada' });

    const [quota] = (await onlyMatch(app, 'ADA')).quotas ?? [];
    assert.deepEqual(
      [quota?.key, quota?.sharedBy, quota?.counters[0]?.remaining],
      ['blue%20team', 'team', 4],
    );
    assert.equal((await onlyMatch(app, 'customer:team=blue team')).quotas?.[0]?.key, quota?.key);
    assert.equal((await onlyMatch(app, 'foe')).blocked, true);
    assert.equal((await onlyMatch(app, '198.51.100.7')).blocked, true);
    assert.equal((await onlyMatch(app, 'friend')).exempt, true);
    assert.equal((await onlyMatch(app, 'late')).quotas?.[0]?.denied, true);
  });

  it('lists every block of a client, which an exemption does not end', async () => {
    await using app = await start({}, { block: ['192.0.2.0/24'] });
    const team = 'customer:team=Smith%2C%20Jones';
    const block = { reason: 'unpaid', expires: '2999-01-01T00:00:00.000Z' };
    await call(app, 'PUT', '/v1/customers/ada', { label: 'Ada', team: 'Smith, Jones' });
    await call(app, 'PUT', '/v1/blocked/header:x-api-key=ada', {});
    await call(app, 'PUT', `/v1/blocked/${encodeURIComponent(team)}`, block);

    const { client, blocks } = await onlyMatch(app, 'Ada');
    assert.deepEqual(blocks, [
      { client, label: 'Ada' },
      { client: team, ...block },
    ]);
    assert.equal((await onlyMatch(app, team)).teamName, 'Smith, Jones');
    assert.deepEqual((await onlyMatch(app, '192.0.2.7')).blocks, [
      { client: 'ip=192.0.2.0/24', source: 'file' },
    ]);

    for (const name of ['192.0.2.7', 'header:x-api-key=ada']) {
      const exemption = await call(app, 'PUT', `/v1/exempt/${name}`, {});
      assert.match(JSON.stringify(exemption), /the block stays/);
    }
    assert.deepEqual(await call(app, 'PUT', '/v1/exempt/198.51.100.7', {}), {});
  });

  it('leads from a label to the counter of a later alternative, and resets it by ID', async () => {
    await using app = await start({
      api: { key: 'header:x-tenant|header:x-api-key', rate: '1/1mo' },
    });
    // The month of this customer does not end during the test.
    const firstDay = new Date().getUTCDate() < 15 ? 20 : 10;
    await call(app, 'PUT', '/v1/customers/ada', { label: 'Lovelace', firstDay });
    const ada = { 'x-api-key': 'ada' };
    assert.deepEqual([await status(app, ada), await status(app, ada)], [200, 429]);

    const { quotas } = await onlyMatch(app, 'Lovelace');
    assert.equal(quotas?.[0]?.counters[0]?.remaining, 0);

    const key = (await onlyMatch(app, 'ada')).quotas?.[0]?.key;
    await call(app, 'DELETE', `/v1/limits/api/keys/${key}?exact=true`);
    assert.equal(await status(app, ada), 200);
  });

  it('does not lead from a label to the counter of the same value in another source', async () => {
    await using app = await start({
      api: { key: 'header:x-tenant|header:x-api-key', rate: '1/1h' },
    });
    await call(app, 'PUT', '/v1/customers/acme', { label: 'Bob' });
    await status(app, { 'x-tenant': 'acme' });

    assert.equal((await onlyMatch(app, 'Bob')).quotas?.[0]?.counters[0]?.present, false);
  });

  it('distinguishes an unhashed value from the address that it looks like', async () => {
    await using app = await start({ api: { key: 'customer:team|ip', rate: '1/1h' } });
    await call(app, 'PUT', '/v1/customers/ada', { label: 'Lovelace', team: '127.0.0.1' });
    const ada = { 'x-api-key': 'ada' };
    assert.deepEqual([await status(app), await status(app)], [200, 429]);

    const [quota] = (await onlyMatch(app, 'Lovelace')).quotas ?? [];
    assert.equal(quota?.counters[0]?.remaining, 1);

    await status(app, ada);
    await call(app, 'DELETE', `/v1/limits/api/keys/${quota?.key}?exact=true`);
    assert.deepEqual([await status(app, ada), await status(app)], [200, 429]);

    await call(app, 'DELETE', '/v1/limits/api/keys/ip=127.0.0.1');
    assert.deepEqual([await status(app, ada), await status(app)], [429, 200]);
  });

  it('does not show the ban of an address for a key that looks like it', async () => {
    await using app = await start({ api: { key: 'header:x-api-key|ip', rate: '1/1h', ban: '2h' } });
    assert.deepEqual([await status(app), await status(app)], [200, 429]);

    assert.ok((await onlyMatch(app, '127.0.0.1')).quotas?.[0]?.bannedMs);
    assert.deepEqual((await search(app, 'header:x-api-key=127.0.0.1')).matches, []);
  });

  it('selects a team before a label, but not before the key of a stranger', async () => {
    await using app = await start({ api: { key: 'customer:team|header:x-api-key', rate: '5/1h' } });
    await call(app, 'PUT', '/v1/customers/ada', { label: 'Ada', team: 'acme' });
    await call(app, 'PUT', '/v1/customers/bob', { label: 'acme', team: 'other' });
    assert.equal((await search(app, 'acme')).selected?.client, 'customer:team=acme');

    await status(app, { 'x-api-key': 'acme' });
    const { selected, reason = '' } = await search(app, 'acme');
    assert.equal(selected, undefined);
    assert.match(reason, /not certain/);
  });

  it('selects a hash or an ID, although a stranger is shown under that text', async () => {
    await using app = await start({
      api: { key: 'header:x-api-key', rate: '5/1h' },
      agent: { key: 'header:user-agent', rate: '5/1h' },
    });
    await call(app, 'PUT', '/v1/customers/ada', { label: 'Ada' });

    for (const text of [hashText('ada'), 'header:x-api-key=ada']) {
      await status(app, { 'user-agent': text });
      assert.equal((await search(app, text)).selected?.customer?.label, 'Ada', text);
    }
  });

  it('selects no client if a key fits a label without its accents', async () => {
    await using app = await start({ api: { key: 'header:x-api-key', rate: '5/1h' } });
    await call(app, 'PUT', '/v1/customers/ada', { label: 'Café Ltd' });
    await status(app, { 'x-api-key': 'Cafe' });

    const { matches, selected } = await search(app, 'Cafe');
    assert.deepEqual([matches.length, selected], [2, undefined]);
  });

  it('selects exactly one key, and uses the text only if it is the value of that key', async () => {
    const overrides = [{ key: 'partner-*', rate: '9/1h' }];
    await using app = await start({ api: { key: 'header:x-api-key', rate: '5/1h', overrides } });
    const key = hashText('partner-1');
    const quotaOf = async (text: string) => {
      const result = await call(app, 'POST', '/v1/search', { text, limit: 'api', key });
      return (result as SearchResult).selected?.quotas?.[0];
    };

    const [withValue, withOther] = [await quotaOf('partner-1'), await quotaOf('partner-2')];
    assert.deepEqual([withValue?.key, withValue?.origin], [key, 'override']);
    assert.match(withValue?.refusal ?? '', /configuration file/);
    assert.deepEqual([withOther?.key, withOther?.origin], [key, 'unknown']);
  });

  it('matches patterns against the plain parts of a key', async () => {
    const overrides = [{ key: 'service-*,GET', rate: '9/1h' }];
    const key = ['header:x-api-key', 'method'];
    await using app = await start({ api: { key, rate: '5/1h', overrides } });
    await status(app, { 'x-api-key': 'service-1' });

    const [quota] = (await search(app, 'service-1,GET')).selected?.quotas ?? [];
    assert.deepEqual([quota?.origin, quota?.warning], ['override', undefined]);
    assert.doesNotMatch(JSON.stringify(quota), /service/);
  });

  it('gives the path of an override for a key that has several parts', async () => {
    const limits = { api: { key: ['header:x-api-key', 'method'], rate: '5/1h' } };
    await using app = await start(limits);
    await status(app, { 'x-api-key': 'ada' });

    const [quota] = (await search(app, 'ada,GET')).selected?.quotas ?? [];
    await call(app, 'PUT', quota?.overridePath ?? '', { deny: true });
    assert.equal(await status(app, { 'x-api-key': 'ada' }), 403);
  });

  it('shows that a client is exempt, which a denial in the file does not change', async () => {
    const overrides = [{ key: 'revoked-*', deny: true }];
    const api = { key: 'header:x-api-key', rate: '5/1h', overrides };
    await using app = await start({ api }, { trustedProxies: ['127.0.0.1'] });
    const revoked = { 'x-api-key': 'revoked-1' };
    assert.equal(await status(app, revoked), 403);

    await call(app, 'PUT', '/v1/exempt/credential=revoked-1', {});
    assert.equal((await onlyMatch(app, 'revoked-1')).exempt, true);
    assert.equal(await status(app, revoked), 200);
  });

  it('sends no plain key to Redis, and reports an outage instead of no match', async () => {
    await using redis = await startRedis();
    await using app = await start(
      {
        api: { key: 'header:x-api-key|ip', rate: '5/1h', sharing: 'redis', ban: '1h' },
        team: { key: 'customer:team', rate: '5/1h', sharing: 'redis' },
        address: { key: 'ip', rate: '5/1h', sharing: 'redis' },
      },
      { redis: { url: redis.url, timeout: `${PATIENCE_MS}ms` }, log: { level: 'debug' } },
    );
    await eventually('the records', async () => !(await search(app, 'x')).lacksRecords);
    await call(app, 'PUT', `/v1/customers/credential=${hashText('Secret')}`, { label: 'Acme' });
    await status(app, { 'x-api-key': 'Secret' });

    let commands = '';
    const monitor = connect(redis.port, '127.0.0.1').on('data', (data) => {
      commands += data;
    });
    try {
      monitor.write('MONITOR\r\n');
      await eventually('the monitor', () => commands.includes('+OK'));
      const results = [await search(app, 'Secret'), await search(app, 'Secret-mistyped')];
      assert.deepEqual(
        results.map(({ matches }) => matches[0]?.quotas?.[0]?.counters[0]?.remaining),
        [4, undefined],
      );

      await redis.cli('ECHO', 'the-end');
      await eventually('all commands', () => commands.includes('the-end'));
      assert.ok(commands.includes(hashText('Secret-mistyped')));
      assert.doesNotMatch(commands + JSON.stringify(results) + app.stdout(), /Secret/);
    } finally {
      monitor.destroy();
    }

    await redis.kill9();
    const {
      matches: [match],
      unavailable,
    } = await search(app, 'Acme');
    assert.deepEqual([match?.customer?.label, match?.quotas, unavailable], ['Acme', [], ['api']]);
  });

  it('reads at most 1,000 of 100,000 customers in an iteration of the event loop', async () => {
    let reads = 0;
    let isCounting = false;
    const records = new Records(systemClock);
    const customerOf = (i: number) => ({
      get label() {
        if (isCounting) reads++;
        return i === 99_999 ? 'Customer' : `${i < 99_900 ? 'Client' : 'Customer'} ${i}`;
      },
    });
    await records.put(
      Array.from({ length: 100_000 }, (_, i) => ({
        kind: 'customer',
        client: `jwt:sub=${i}`,
        value: customerOf(i),
      })),
    );
    await using running = await startAdminOnly({ records });

    const readsPerIteration: number[] = [];
    const count = (): void => {
      readsPerIteration.push(reads);
      reads = 0;
      if (isCounting) setImmediate(count);
    };
    isCounting = true;
    count();
    const body = JSON.stringify({ text: 'customer' });
    const reply = await running
      .call({ method: 'POST', path: '/v1/search', headers: JSON_BODY, body })
      .finally(() => {
        isCounting = false;
      });

    const { matches, truncated } = reply.json() as SearchResult;
    assert.deepEqual([matches.length, truncated], [20, true]);
    assert.deepEqual([matches[0]?.client, matches[0]?.matchedBy], ['jwt:sub=99999', 'label']);
    const busy = readsPerIteration.filter((each) => each > 0);
    assert.ok(busy.reduce((a, b) => a + b, 0) >= 100_000);
    // The response also reads the labels of the matches.
    assert.ok(Math.max(...busy) <= 1_000 + matches.length, String(busy));
  });
});
