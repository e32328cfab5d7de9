/** `deny`, a trap, a ban and a blocked user agent in one configuration, on two instances. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { parse } from 'yaml';
import { loadConfig } from '../../../src/config/load-config.ts';
import type { Reply } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import { buildMmdb } from '../../support/inputs/mmdb.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const RULES = `
block: ["header:user-agent=*GPTBot*"]
limits:
  admin: { match: { path: /admin/* }, except: { ip: 192.168.0.0/16 }, deny: true }
  abroad: { except: [{ country: DE }, { ip: 192.168.0.0/16 }], deny: true }
  trap:
    match: { path: [/.env, /wp-login.php] }
    except: { header:sec-fetch-site: "*" }
    deny: true
    key: ip
    ban: 1h
  per-client: { key: ip, rate: 300/1m, ban: { for: 10m, after: 600 } }
`;

const COUNTRIES = { 198: { country_code: 'US' }, 203: { country_code: 'DE' } };
const OFFICE = '192.168.1.1';
const ABROAD = '198.51.100.1';

interface Visit {
  readonly from: string;
  readonly path?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

describe('deny and bans on two instances', () => {
  const stack = new AsyncDisposableStack();
  const instances: RunningApp[] = [];
  let config = '';

  before(async () => {
    const folder = temporaryFolder('deny');
    const countryFile = join(folder, 'country.mmdb');
    writeFileSync(countryFile, buildMmdb(COUNTRIES));
    const redis = stack.use(await startRedis());
    const app = stack.use(await startUpstream((_, response) => void response.end()));

    config = `
redis: { url: "${redis.url}", timeout: 10s }
trustedProxies: [127.0.0.1/32]
geoip: ["${countryFile}"]
upstreams:
  app: { servers: ["${app.url}"] }
routes:
  - { upstream: app, limits: [admin, abroad, trap, per-client] }
${RULES}`;
    for (let i = 0; i < 2; i++) instances.push(stack.use(await startInProcess(parse(config))));
  });
  after(() => stack.disposeAsync());

  function send(instance: number, { from, path = '/', headers }: Visit): Promise<Reply> {
    const { port } = instances[instance] ?? assert.fail();
    return request({ port, path, headers: { 'X-Forwarded-For': from, ...headers } });
  }

  async function assertOnBoth(visit: Visit, status: number): Promise<void> {
    for (const instance of instances.keys()) {
      assert.equal((await send(instance, visit)).status, status, JSON.stringify(visit));
    }
  }

  /** Waits until both instances answer with a ban that lasts longer than `seconds`. */
  async function untilBanned(visit: Visit, seconds: number): Promise<void> {
    for (const instance of instances.keys()) {
      await eventually('the instance knows the ban', async () => {
        const reply = await send(instance, visit);
        return reply.status === 429 && Number(reply.header('retry-after')) > seconds;
      });
    }
  }

  it('loads without a warning', () => {
    const result = loadConfig(config, 'sluice.yaml', {});

    assert.ok('config' in result, JSON.stringify(result));
    assert.deepEqual(result.warnings, []);
  });

  it('refuses a blocked user agent, also in the office', async () => {
    await assertOnBoth({ from: OFFICE, headers: { 'User-Agent': 'Mozilla/5.0 GPTBot/1.2' } }, 403);
    await assertOnBoth({ from: OFFICE, headers: { 'User-Agent': 'Mozilla/5.0 Firefox' } }, 200);
  });

  it('opens /admin only to the office', async () => {
    const refused = await send(0, { from: '203.0.113.1', path: '/admin/users' });
    assert.deepEqual([refused.status, refused.header('retry-after')], [403, undefined]);

    await assertOnBoth({ from: OFFICE, path: '/admin/users' }, 200);
    await assertOnBoth({ from: '203.0.113.1' }, 200);
  });

  it('refuses other countries, whose requests still reach the trap', async () => {
    await assertOnBoth({ from: ABROAD }, 403);
    await send(0, { from: ABROAD, path: '/.env' });

    const { adminPort: port } = instances[1] ?? assert.fail();
    await eventually('the key is banned', async () => {
      const reply = await request({ port, path: `/v1/limits/trap/keys/${ABROAD}` });
      return reply.text().includes('"banned');
    });
  });

  it('spares a browser that a page sends into the trap', async () => {
    const from = '203.0.113.2';
    await assertOnBoth({ from, path: '/.env', headers: { 'Sec-Fetch-Site': 'cross-site' } }, 200);
    await assertOnBoth({ from }, 200);
  });

  it('bans a scanner from the whole site, until its key is reset', async () => {
    const from = '203.0.113.3';
    const { adminPort: port } = instances[1] ?? assert.fail();

    for (const path of ['/.env', '/wp-login.php']) {
      assert.equal((await send(0, { from, path })).status, 403);
      await untilBanned({ from }, 3_000);
      await assertOnBoth({ from: '203.0.113.4' }, 200);

      await request({ port, method: 'DELETE', path: `/v1/limits/trap/keys/${from}` });
      for (const instance of instances.keys()) {
        const passes = async () => (await send(instance, { from })).status === 200;
        await eventually('the ban ends', passes);
      }
    }
  });

  it('bans a client only at its 600th denial in one process', async () => {
    const visit = { from: '203.0.113.5' };
    let denials = 0;
    for (;;) {
      const reply = await send(0, visit);
      if (reply.status === 429) denials += 1;
      if (denials === 600 || Number(reply.header('retry-after')) > 500) break;
    }

    assert.equal(denials, 600);
    await untilBanned(visit, 500);
  });
});
