/** Blocks by a pattern for the user agent, and the ways to end the ban of an address. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { blockCommand } from '../../../src/cli/block/block.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';

const FIREFOX = 'Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0';

function call(app: RunningApp, method: string, path: string) {
  const change = { headers: { 'content-type': 'application/json' }, body: '{}' };
  return request({ port: app.adminPort, method, path, ...(method === 'PUT' && change) });
}

const blockOf = (client: string): string => `/v1/blocked/${encodeURIComponent(client)}`;

async function statusOf(app: RunningApp, headers: Record<string, string>): Promise<number> {
  return (await request({ port: app.port, headers })).status;
}

describe('a pattern in block', () => {
  const start = (block: readonly string[] = []) =>
    startInProcess({ block, routes: [{ respond: {} }] });

  it('applies in any case, from the file and from the API, and is shown as written', async () => {
    await using app = await start(['header:user-agent=*GPTBot*']);
    const added = 'header:user-agent=*Evil Crawler, v*';
    assert.equal((await call(app, 'PUT', blockOf(added))).status, 200);

    assert.equal(await statusOf(app, { 'user-agent': 'Mozilla/5.0 (gptbot/1.2)' }), 403);
    assert.equal(await statusOf(app, { 'user-agent': 'An evil crawler, v2' }), 403);
    assert.equal(await statusOf(app, { 'user-agent': FIREFOX }), 200);
    assert.equal(await statusOf(app, {}), 200);
    assert.deepEqual((await call(app, 'GET', '/v1/blocked')).json(), {
      clients: [
        { client: 'header:user-agent=*GPTBot*', source: 'file' },
        { client: added, wide: true },
      ],
    });

    assert.equal((await call(app, 'DELETE', blockOf(added))).status, 200);
    assert.equal(await statusOf(app, { 'user-agent': 'An evil crawler, v2' }), 200);
  });

  it('is not what %2A or a hash names', async () => {
    await using app = await start();
    for (const exact of ['%2Aokhttp%2A', hashText('*okhttp*')]) {
      const path = blockOf(`header:user-agent=${exact}`);
      await call(app, 'PUT', path);
      assert.equal(await statusOf(app, { 'user-agent': '*okhttp*' }), 403);
      assert.equal(await statusOf(app, { 'user-agent': 'okhttp/4.12' }), 200);
      assert.equal((await call(app, 'DELETE', path)).status, 200);
    }

    await call(app, 'PUT', blockOf('header:x-api-key=a%2Ab'));
    assert.equal(await statusOf(app, { 'x-api-key': 'a*b' }), 403);
  });

  it('is refused if it fits browsers, or is not for the user agent', async () => {
    await using app = await start();
    const agents = ['*', 'Mozilla*', '*chrome*', '*iPhone*', '*Firefox/*', `${'a'.repeat(200)}*`];
    const others = ['header:x-api-key=sk-*', 'jwt:sub=*', 'cookie:id=a*'];
    for (const client of [...agents.map((each) => `header:user-agent=${each}`), ...others]) {
      assert.equal((await call(app, 'PUT', blockOf(client))).status, 400, client);
      await assert.rejects(blockCommand('PUT', [client], {}), /pattern/);
    }
    assert.equal((await call(app, 'PUT', '/v1/exempt/header:user-agent=*probe*')).status, 400);
  });

  it('is refused after 100 others, which can still be replaced', async () => {
    const patterns = Array.from({ length: 99 }, (_, i) => `header:user-agent=*bot${i}*`);
    await using app = await start(patterns);
    const put = async (name: string): Promise<number> =>
      (await call(app, 'PUT', blockOf(`header:user-agent=${name}`))).status;

    assert.equal(await put('*last*'), 200);
    assert.equal(await put('*excess*'), 400);
    assert.equal(await put('*last*'), 200);
    assert.equal(await put('exact'), 200);
  });

  it('leaves a stored record with a literal * replaceable and removable', async () => {
    await using app = await start();
    await call(app, 'PUT', blockOf('jwt:sub=a%2A'));
    assert.equal((await call(app, 'PUT', blockOf('jwt:sub=a*'))).status, 200);
    assert.equal((await call(app, 'DELETE', blockOf('jwt:sub=a*'))).status, 200);

    const exact = blockOf('header:user-agent=%2A');
    await call(app, 'PUT', exact);
    assert.equal((await call(app, 'DELETE', exact)).status, 200);
  });
});

describe('the client of a user agent in /v1/crowd', () => {
  for (const [agent, near] of [
    ['bot*', 'bot/1.0'],
    ['bot%2A', 'bot*'],
    ['a%20b', 'a b'],
    ['100% (a=b, c; d/e#f)', '100% (a=b, c; d/e#f) 2'],
    [hashText('okhttp'), 'okhttp'],
  ] as const) {
    it(`blocks ${agent}, but not ${near}, until the listed block is deleted`, async () => {
      await using app = await startInProcess({ routes: [{ respond: {} }] });
      await statusOf(app, { 'user-agent': agent });
      const crowd = (await call(app, 'GET', '/v1/crowd')).json();
      const { userAgents } = crowd as { userAgents: [{ client: string }] };

      assert.equal((await call(app, 'PUT', blockOf(userAgents[0].client))).status, 200);
      assert.equal(await statusOf(app, { 'user-agent': agent }), 403);
      assert.equal(await statusOf(app, { 'user-agent': near }), 200);

      const blocked = (await call(app, 'GET', '/v1/blocked')).json();
      const { clients } = blocked as { clients: [{ client: string }] };
      assert.equal((await call(app, 'DELETE', blockOf(clients[0].client))).status, 200);
      assert.equal(await statusOf(app, { 'user-agent': agent }), 200);
    });
  }
});

describe('the block of a network', () => {
  it('needs a confirmation only if it may contain all clients', async () => {
    await using app = await startInProcess({
      trustedProxies: ['192.0.2.7'],
      routes: [{ respond: {} }],
    });
    const put = async (client: string, query: string): Promise<number> =>
      (await call(app, 'PUT', blockOf(client) + query)).status;

    const everybody = ['0.0.0.0/0', '::/0', '10.0.0.0/8', '2001::/16', '64:ff9b::b00:0/104'];
    for (const network of [...everybody, '192.0.2.0/24']) {
      for (const query of ['', '?confirmed=false', '?dryRun=true']) {
        assert.equal(await put(network, query), 409, network + query);
      }
      assert.equal((await call(app, 'GET', blockOf(network))).status, 404, network);
      assert.equal(await put(network, '?confirmed=true'), 200, network);
    }
    for (const client of ['10.0.0.0/9', '2001::/17', '192.0.3.0/24', '192.0.2.8', 'jwt:sub=a/8']) {
      assert.equal(await put(client, ''), 200, client);
    }
  });

  it('may start at a trusted proxy if it is confirmed, unlike that proxy alone', async () => {
    await using app = await startInProcess({
      trustedProxies: ['10.0.0.0/16', '2001:db8::/48'],
      routes: [{ respond: {} }],
    });
    const put = async (client: string, query: string): Promise<number> =>
      (await call(app, 'PUT', blockOf(client) + query)).status;

    const aroundProxies = ['10.0.0.0/8', '10.0.0.0/16', '2001:db8::/32'];
    const amongProxies = ['10.0.7.0/24', '2001:db8:0:7::/64'];
    for (const network of [...aroundProxies, ...amongProxies]) {
      assert.equal(await put(network, '?confirmed=false'), 409, network);
      assert.equal(await put(network, '?confirmed=true'), 200, network);
    }
    for (const proxy of ['10.0.0.0', '10.0.0.7/32', '::ffff:10.0.0.7', '2001:db8::7/128']) {
      assert.equal(await put(proxy, '?confirmed=true'), 400, proxy);
    }
  });

  it('is named when a block inside of it is removed', async () => {
    await using app = await startInProcess({ block: ['192.0.2.0/24'], routes: [{ respond: {} }] });
    for (const network of ['2001:db8::/32', '198.51.100.0/25']) {
      await call(app, 'PUT', blockOf(network));
    }

    for (const [client, response] of [
      ['192.0.2.7', { stillBlockedBy: 'ip=192.0.2.0/24' }],
      ['192.0.2.0/24', { stillBlockedBy: 'ip=192.0.2.0/24' }],
      ['2001:db8:7::/48', { stillBlockedBy: 'ip=2001:db8::/32' }],
      ['2001:db9::7', {}],
      ['198.51.100.0/24', {}],
    ] as const) {
      await call(app, 'PUT', blockOf(client));
      assert.deepEqual((await call(app, 'DELETE', blockOf(client))).json(), response, client);
    }
  });
});

for (const key of ['ip', 'header:x-api-key|ip']) {
  for (const address of ['192.0.2.7', '2001:DB8:0:1::7']) {
    it(`the plain address ${address} finds and ends its ban by ${key}`, async () => {
      await using app = await startInProcess({
        trustedProxies: ['127.0.0.1/32'],
        routes: [{ respond: {}, limits: ['api'] }],
        limits: { api: { key, rate: '1/1h', ban: '10h' } },
      });
      const send = () => statusOf(app, { 'x-forwarded-for': address });
      const path = `/v1/limits/api/keys/${address}`;
      const lookUp = async () => {
        const found = (await call(app, 'GET', path)).json() as {
          bannedMs?: number;
          counters: { remaining: number }[];
        };
        return { isBanned: 'bannedMs' in found, remaining: found.counters[0]?.remaining };
      };

      assert.deepEqual([await send(), await send()], [200, 429]);
      assert.deepEqual(await lookUp(), { isBanned: true, remaining: 0 });

      assert.deepEqual((await call(app, 'DELETE', blockOf(address))).json(), {
        endedBans: ['api'],
      });
      assert.deepEqual(await lookUp(), { isBanned: false, remaining: 1 });
      assert.equal((await call(app, 'DELETE', blockOf(address))).status, 404);

      assert.deepEqual([await send(), await send()], [200, 429]);
      await call(app, 'DELETE', path);
      assert.deepEqual(await lookUp(), { isBanned: false, remaining: 1 });
    });
  }
}
