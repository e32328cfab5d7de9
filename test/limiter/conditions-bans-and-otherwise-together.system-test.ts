/** Conditions, key parts, a ban and `otherwise` in one configuration, on three instances. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { parse } from 'yaml';
import type { Reply } from '../support/clients/http.ts';
import { request } from '../support/clients/http.ts';
import { buildMmdb, COUNTRIES } from '../support/inputs/mmdb.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess } from '../support/instances/app.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

/** The windows are long, so that the results do not depend on the speed of the machine. */
const RULES = `
routes:
  - match: { path: "/tenants/{tenant}/*" }
    upstream: app
    limits: [per-tenant]
  - upstream: app
    limits:
      - per-client
      - bots
      - { limit: calm, otherwise: { upstream: challenge, limits: [challenged] } }
limits:
  per-tenant: { key: param:tenant, rate: 100/5m }
  per-client: { key: ip, rate: 300/5m, ban: { for: 2h, after: 50 } }
  bots:
    match: { header:user-agent: ["*bot*", "python-*"] }
    except: { ip: [66.249.64.0/19] }
    key: asn
    rate: 60/5m
  calm: { key: global, rate: 50/1h }
  challenged: { key: global, rate: 2000/1s }
`;

const AUTONOMOUS_SYSTEMS = {
  66: { autonomous_system_number: 15_169 },
  198: { autonomous_system_number: 64_496 },
  203: { autonomous_system_number: 64_497 },
};

interface Visit {
  readonly from: string;
  readonly path?: string;
  readonly agent?: string;
}

describe('rules on three instances', () => {
  const stack = new AsyncDisposableStack();
  const instances: RunningApp[] = [];

  before(async () => {
    const folder = temporaryFolder('rules');
    const asnFile = join(folder, 'asn.mmdb');
    writeFileSync(asnFile, buildMmdb(AUTONOMOUS_SYSTEMS));
    const redis = stack.use(await startRedis());
    const serverOf = async (name: string): Promise<string> =>
      stack.use(await startUpstream((_, response) => void response.end(name))).url;

    const config = `
redis: { url: "${redis.url}", timeout: 10s }
trustedProxies: [127.0.0.1/32]
geoip: ["${asnFile}", "${COUNTRIES}"]
upstreams:
  app: { servers: ["${await serverOf('app')}"] }
  challenge: { servers: ["${await serverOf('challenge')}"] }
${RULES}`;
    for (let i = 0; i < 3; i++) instances.push(stack.use(await startInProcess(parse(config))));
  });
  after(() => stack.disposeAsync());

  function send(index: number, { from, path = '/', agent = 'Firefox' }: Visit): Promise<Reply> {
    const { port } = instances[index % instances.length] ?? assert.fail();
    return request({ port, path, headers: { 'X-Forwarded-For': from, 'User-Agent': agent } });
  }

  /**
   * Sends requests to the instances in round-robin order, and counts them by upstream or by status.
   */
  async function outcomesOf(times: number, visitOf: (index: number) => Visit) {
    const counts: Record<string, number> = {};
    for (let index = 0; index < times; index++) {
      const reply = await send(index, visitOf(index));
      const outcome = reply.status === 200 ? reply.text() : reply.status;
      counts[outcome] = (counts[outcome] ?? 0) + 1;
    }
    return counts;
  }

  it('counts each tenant once, in all spellings', async () => {
    const paths = ['/tenants/acme/a', '/tenants/%61cme/b', '/Tenants/ACME/c', '//tenants/acme/d'];
    const from = '192.0.2.1';

    const acme = await outcomesOf(110, (index) => ({
      from,
      path: paths[index % paths.length] ?? '',
    }));
    assert.deepEqual(acme, { app: 100, 429: 10 });
    assert.deepEqual(await outcomesOf(3, () => ({ from, path: '/tenants/other/a' })), { app: 3 });
  });

  // The remaining tests run under load: this one uses up `calm`.
  it('sends visitors to the challenge under load', async () => {
    const visitors = await outcomesOf(60, (index) => ({ from: `192.0.2.${index}` }));
    assert.deepEqual(visitors, { app: 50, challenge: 10 });
  });

  it('counts the bots of one network together, except the search engine', async () => {
    const bots = await outcomesOf(70, (index) => ({
      from: `198.51.100.${index}`,
      agent: 'GPTBot',
    }));
    assert.deepEqual(bots, { challenge: 60, 429: 10 });

    assert.equal((await send(0, { from: '198.51.100.1' })).status, 200);
    assert.equal((await send(1, { from: '203.0.113.1', agent: 'python-requests' })).status, 200);
    const google = await outcomesOf(70, () => ({ from: '66.249.66.1', agent: 'Googlebot' }));
    assert.deepEqual(google, { challenge: 70 });
  });

  it('bans a client on all instances, until its key is reset', async () => {
    const offender = { from: '203.0.113.7' };
    assert.deepEqual(await outcomesOf(300, () => offender), { challenge: 300 });
    for (let i = 0; i < 50; i++) assert.equal((await send(0, offender)).status, 429);

    for (const index of instances.keys()) {
      await eventually('the instance knows the ban', async () => {
        const seconds = Number((await send(index, offender)).header('retry-after'));
        // Only the ban lasts longer than the window of `calm`, whose quota is also used up.
        return seconds > 7_000 && seconds <= 7_200;
      });
    }
    assert.equal((await send(0, { from: '203.0.113.8' })).status, 200);

    const { adminPort: port } = instances[1] ?? assert.fail();
    await request({ port, method: 'DELETE', path: `/v1/limits/per-client/keys/${offender.from}` });
    for (const index of instances.keys()) {
      await eventually('the ban ends', async () => (await send(index, offender)).status === 200);
    }
  });
});
