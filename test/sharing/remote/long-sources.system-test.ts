/** The ID of a key contains the names of its sources, and the names of claims are often URLs. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { validateConfig } from '../../../src/config/load-config.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { callAdmin, startPeerFleet } from '../../support/instances/peer-fleet.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startEtcd } from '../../support/servers/etcd.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { Issuer } from '../../support/stand-ins/issuer.ts';
import { startIssuer } from '../../support/stand-ins/issuer.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const CLAIM = 'http://schemas.xmlsoap.org/ws/2005/05/identity/claims/nameidentifier';
const USER = 'u'.repeat(64);
const LONGEST = 'query:'.padEnd(200, 'q');
const LONGEST_PART = `${LONGEST}=${hashText('secret')}`;
const KEYS = [
  { kind: 'claim', key: `header:x-a|jwt:${CLAIM}`, id: `jwt:${CLAIM}=${USER}` },
  {
    kind: 'longest',
    key: [`header:x-a|${LONGEST}`, `header:x-b|${LONGEST}`],
    id: `${LONGEST_PART},${LONGEST_PART}`,
  },
];
const MONTHLY = { rate: '1/1mo', calendar: MID_MONTH };

describe('a key with long sources', () => {
  let issuer: Issuer;
  before(async () => {
    issuer = await startIssuer();
  });
  after(() => issuer[Symbol.asyncDispose]());

  /** Returns a limit with the longest name for each key and strategy, and its configuration. */
  function limitsFor(sharings: readonly string[], numbers: object) {
    const limits = sharings.flatMap((sharing) =>
      KEYS.map(({ kind, key, id }) => ({
        name: `${sharing}-${kind}-`.padEnd(64, 'n'),
        id,
        settings: { key, sharing, ...numbers },
      })),
    );
    const config = {
      jwt: issuer.jwt,
      routes: [{ respond: {}, limits: limits.map(({ name }) => name) }],
      limits: Object.fromEntries(limits.map(({ name, settings }) => [name, settings])),
    };
    return { limits, config };
  }

  async function send({ port }: { readonly port: number }): Promise<number> {
    const headers = { authorization: `Bearer ${await issuer.sign({ [CLAIM]: USER })}` };
    const path = `/?${LONGEST.slice('query:'.length)}=secret`;
    return (await request({ port, path, headers })).status;
  }

  it('is counted and listed across peers and workers', async () => {
    const sharings = ['mesh', 'gossip', 'leader', 'random-leaders'];
    const { limits, config } = limitsFor(sharings, { rate: '100000/1h' });
    await using etcd = await startEtcd();
    await using fleet = await startPeerFleet({
      sharing: 'mesh',
      limit: {},
      upstream: '',
      instances: 2,
      more: {
        ...config,
        upstreams: undefined,
        etcd: { endpoints: [etcd.endpoint], keyPrefix: 'long' },
      },
      moreOf: (instance) => (instance === 0 ? { workers: 2 } : {}),
    });
    await fleet.together();
    const [busy, idle] = fleet.instances;
    assert.ok(busy !== undefined && idle !== undefined);
    const read = async (path: string) => (await callAdmin(idle, 'GET', path)).text();

    for (const { name, id } of limits) {
      // Traffic continues, because the leaders may not have been elected yet.
      await eventually(`the counter and the top key of ${name}`, async () => {
        await send(busy.gateway);
        const counters = await read(`/v1/limits/${name}/keys/${encodeURIComponent(id)}`);
        const top = await read(`/v1/top?limit=${name}&fleet=true`);
        return counters.includes('"present":true') && top.includes(id);
      });
    }
  });

  it('has a counter, a usage row and an override in Redis, and is logged in full', async () => {
    await using redis = await startRedis();
    const { limits, config } = limitsFor(['redis'], MONTHLY);
    await using app = await startInProcess({
      ...config,
      log: { access: 1 },
      redis: { url: redis.url, timeout: PATIENCE },
    });
    assert.deepEqual([await send(app), await send(app)], [200, 429]);

    const port = app.adminPort;
    for (const { name, id } of limits) {
      await eventually('the line of the access log', () => app.stdout().includes(id));
      await eventually('the usage row', async () =>
        (await request({ port, path: `/v1/limits/${name}/usage` })).text().includes(id),
      );
      await request({
        port,
        method: 'PUT',
        path: `/v1/limits/${name}/overrides/${encodeURIComponent(id)}`,
        headers: { 'content-type': 'application/json' },
        body: '{"rate":"5/1mo"}',
      });
    }
    assert.equal(await send(app), 200);
  });

  it('keeps its counter in the data directory', async () => {
    const data = temporaryFolder('data');
    const { limits, config } = limitsFor(['local'], MONTHLY);
    {
      await using first = await startInProcess({ ...config, data });
      assert.equal(await send(first), 200);
      await first.stop();
    }

    await using second = await startInProcess({ ...config, data });
    for (const { name, id } of limits) {
      const path = `/v1/limits/${name}/keys/${encodeURIComponent(id)}`;
      assert.match((await request({ port: second.adminPort, path })).text(), /"remaining":0/);
    }
  });

  it('is refused if an encoded source exceeds 200 characters', () => {
    for (const source of [`${LONGEST}q`, `query:${'é'.repeat(40)}`]) {
      const limits = { api: { key: `header:x-a|${source}`, rate: '1/1h' } };
      const result = validateConfig({ routes: [{ respond: {}, limits: ['api'] }], limits }, '');
      assert.match(JSON.stringify(result), /must not exceed 200 characters/);
    }
  });
});
