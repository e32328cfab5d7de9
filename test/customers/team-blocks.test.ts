/** The block of a team covers each of its keys, wherever the block of that key would. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { systemClock } from '../../src/base/clock.ts';
import { validateConfig } from '../../src/config/load-config.ts';
import { blockId, readBlockOrId, writtenId } from '../../src/customers/client-id.ts';
import { teamId } from '../../src/customers/records/team-id.ts';
import { createLimiter } from '../../src/library/index.ts';
import { request } from '../support/clients/http.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';
import { startInProcessWithForwardAuth } from '../support/instances/app.ts';
import { MIDDLEWARE_FRAMEWORKS } from '../support/instances/middleware.ts';
import { startShop } from '../support/instances/shop.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startIssuer } from '../support/stand-ins/issuer.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';

const ACME = '/v1/blocked/customer:team=acme';
/** Anybody may use this route, so only a block turns a request away. */
const OPEN = { customers: 'header:x-api-key', routes: [{ respond: {} }] };
const CUSTOMERS = { ada: { team: 'acme' }, bob: { team: 'Acme' }, acme: {} };

async function start(settings: object = {}) {
  const shop = await startShop({ ...OPEN, ...settings });
  assert.equal((await shop.admin('PUT', '/v1/customers', { customers: CUSTOMERS })).status, 200);
  return shop;
}

function errorsOf(settings: object): string[] {
  const result = validateConfig({ routes: [{ respond: {} }], ...settings }, '');
  return 'errors' in result ? result.errors.map(({ message }) => message) : [];
}

describe('the block of a team', () => {
  it('covers its present and later keys until it is removed, and nobody else', async () => {
    await using shop = await start();
    assert.deepEqual((await shop.admin('PUT', ACME, {})).json(), {});
    await shop.admin('POST', '/v1/customers', { key: 'later', team: 'acme' });

    const statuses = () => Promise.all(['ada', 'later', 'bob', 'acme', 'other'].map(shop.statusOf));
    assert.deepEqual(await statuses(), [403, 403, 200, 200, 200]);
    assert.equal((await shop.admin('DELETE', ACME)).status, 200);
    assert.deepEqual(await statuses(), [200, 200, 200, 200, 200]);
  });

  it('finds a key outside the source of customers, behind another key, and after its expiry', async () => {
    await using shop = await start();
    const aMomentAgo = new Date(systemClock.now() - 1).toISOString();
    await shop.admin('PUT', '/v1/customers/old', { team: 'acme', expires: aMomentAgo });
    await shop.admin('PUT', ACME, {});

    for (const sent of [
      { headers: { authorization: 'Bearer ada' } },
      { path: '/?api_key=ada' },
      { path: '/?apiKey=ada', headers: { 'x-api-key': 'bob' } },
      { headers: { 'x-api-key': 'old' } },
    ]) {
      const { status } = await request({ port: shop.app.port, ...sent });
      assert.equal(status, 403, JSON.stringify(sent));
    }
  });

  it('covers customers that a token identifies', async () => {
    await using issuer = await startIssuer();
    await using shop = await start({ jwt: issuer.jwt, customers: 'jwt:sub' });
    await shop.admin('PUT', ACME, {});

    const statusOf = async (sub: string): Promise<number> => {
      const headers = { authorization: `Bearer ${await issuer.sign({ sub })}` };
      return (await request({ port: shop.app.port, headers })).status;
    };
    assert.deepEqual([await statusOf('ada'), await statusOf('bob')], [403, 200]);
  });

  it('can be an entry of the configuration file', async () => {
    await using shop = await start({ block: ['customer:team=acme'] });
    assert.deepEqual([await shop.statusOf('ada'), await shop.statusOf('bob')], [403, 200]);

    const unblocked = await shop.admin('DELETE', ACME);
    assert.equal(unblocked.status, 404);
    assert.match(unblocked.text(), /remove the entry from the configuration file/);
    assert.match(errorsOf({ block: ['customer:team=acme'] }).join(), /identifies a customer/);
  });

  it('applies in forward auth', async () => {
    await using app = await startInProcessWithForwardAuth(OPEN);
    const json = { 'content-type': 'application/json' };
    const put = (path: string, body: object) =>
      request({
        port: app.adminPort,
        method: 'PUT',
        path,
        headers: json,
        body: JSON.stringify(body),
      });
    await put('/v1/customers', { customers: CUSTOMERS });
    await put(ACME, {});

    const original = {
      'X-Original-Method': 'GET',
      'X-Original-URL': 'http://shop/',
      'X-Forwarded-For': '192.0.2.1',
    };
    const statusOf = async (key: string): Promise<number> => {
      const headers = { ...original, 'x-api-key': key };
      return (await request({ port: app.forwardAuthPort, path: '/v1/check', headers })).status;
    };
    assert.deepEqual([await statusOf('ada'), await statusOf('bob')], [403, 200]);
  });

  it('reaches the middleware of the library through Redis', async () => {
    await using redis = await startRedis();
    const shared = {
      redis: { url: redis.url, timeout: PATIENCE },
      routes: [{ respond: {}, limits: ['api'] }],
      limits: { api: { key: 'header:x-api-key|ip', rate: '100000/1m' } },
    };
    await using shop = await start(shared);
    const file = join(temporaryFolder('team-block'), 'sluice.yaml');
    writeFileSync(file, JSON.stringify({ ...OPEN, ...shared }));
    await using application = await MIDDLEWARE_FRAMEWORKS.Express(createLimiter(file));
    const port = Number(new URL(application.url).port);
    const statusOf = async (key: string): Promise<number> =>
      (await request({ port, headers: { 'x-api-key': key } })).status;
    assert.equal(await statusOf('ada'), 200);

    await shop.admin('PUT', ACME, {});
    await eventually('the block', async () => (await statusOf('ada')) === 403);
    assert.equal(await statusOf('bob'), 200);
  });
});

it('a team can be neither exempt nor a customer', async () => {
  await using shop = await start();
  for (const list of ['exempt', 'customers']) {
    const reply = await shop.admin('PUT', `/v1/${list}/customer:team=acme`, {});
    assert.equal(reply.status, 400);
    assert.match(reply.text(), /a team can be blocked, but cannot be exempt or a customer/);
  }
  assert.match(errorsOf({ ...OPEN, exempt: ['customer:team=acme'] }).join(), /cannot be exempt/);
});

it('a block names any team by the ID that Sluice prints for it', () => {
  const piece = fc.oneof(
    fc.constantFrom('*', '%2A', '%', '=', ',', ' ', 'sha256=', 'Bearer ', 'x'.repeat(40)),
    fc.string({ unit: 'grapheme', minLength: 1 }),
  );
  const names = fc.array(piece, { minLength: 1 }).map((pieces) => pieces.join(''));
  fc.assert(
    fc.property(names, (name) => {
      const client = readBlockOrId(writtenId(teamId(name)));
      assert.equal('value' in client && blockId(client.value), teamId(name));
    }),
    { numRuns: randomRuns(3_000) },
  );
});
