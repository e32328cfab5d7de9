/** The lookup of a key and the usage list show a quota only if the plan of the key is certain. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { hashText } from '../../src/request/keys/key-hash.ts';
import { request } from '../support/clients/http.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess } from '../support/instances/app.ts';
import type { Redis } from '../support/servers/redis.ts';
import { startRedis } from '../support/servers/redis.ts';
import { MID_MONTH } from '../support/time/endless-window.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';
import { systemClockWith } from '../support/time/system-clock-with.ts';

const API_KEY = 'header:x-api-key';
const NUMBERS = { rate: '2/1mo', plans: { pro: { rate: '10/1mo' } }, calendar: MID_MONTH };
const LIMITS = {
  team: { key: 'customer:team', ...NUMBERS },
  parts: { key: ['method', 'header:x-project|customer:team'], ...NUMBERS },
  address: { key: 'ip', rate: '2/1h', plans: { pro: { rate: '10/2h' } } },
  key: { key: API_KEY, rate: '2/1h', plans: { pro: { rate: '10/1h' } } },
  tagged: { key: `header:x-project|${API_KEY}`, ...NUMBERS },
  patterns: { key: API_KEY, rate: '2/1h', overrides: [{ key: 'partner-*', rate: '10/1h' }] },
};

describe('the lookup of a key', () => {
  let redis: Redis;
  let app: RunningApp;
  let offsetMs = 0;
  const clock = systemClockWith({
    now: () => systemClock.now() + offsetMs,
  });

  before(async () => {
    redis = await startRedis();
    const routes = Object.keys(LIMITS).map((name) => ({
      match: { path: `/${name}` },
      respond: { status: 204 },
      limits: [name],
    }));
    const store = { url: redis.url, timeout: PATIENCE };
    app = await startInProcess({ redis: store, customers: API_KEY, routes, limits: LIMITS }, clock);
  });

  after(async () => {
    await app[Symbol.asyncDispose]();
    await redis[Symbol.asyncDispose]();
  });

  async function register(key: string, record: object): Promise<void> {
    const reply = await request({
      port: app.adminPort,
      method: 'PUT',
      path: `/v1/customers/${key}`,
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(record),
    });
    assert.equal(reply.status, 200, reply.text());
  }

  /** Sends three requests, which is more than the default rates allow. */
  async function send(limit: string, key: string): Promise<void> {
    for (let i = 0; i < 3; i++) {
      const headers = { 'x-api-key': key };
      assert.equal((await request({ port: app.port, path: `/${limit}`, headers })).status, 204);
    }
  }

  /** Describes each counter by what it claims, such as `7 of 10` or `3 used in 1mo`. */
  async function lookUp(name: string, key: string): Promise<string[]> {
    const path = `/v1/limits/${name}/keys/${encodeURIComponent(key)}`;
    const reply = await request({ port: app.adminPort, path });
    const { counters } = reply.json() as { counters: Record<string, unknown>[] };
    return counters.map(({ policy, limit, remaining, used, window }) =>
      (policy ?? limit ?? remaining) ? `${remaining} of ${limit}` : `${used} used in ${window}`,
    );
  }

  it('uses the plan of a team only while all of its customers have it', async () => {
    await register('a', { team: 'acme', plan: 'pro' });
    await send('team', 'a');
    assert.deepEqual(await lookUp('team', 'acme'), ['7 of 10']);

    await register('b', { team: 'acme' });
    assert.deepEqual(await lookUp('team', 'acme'), ['3 used in 1mo']);
    await register('b', { team: 'acme', plan: 'pro' });
    assert.deepEqual(await lookUp('team', 'acme'), ['7 of 10']);

    await register('a', { team: 'other' });
    assert.deepEqual(await lookUp('team', 'other'), ['2 of 2']);
    await request({ port: app.adminPort, method: 'DELETE', path: '/v1/customers/b' });
    assert.deepEqual(await lookUp('team', 'acme'), ['3 used in 1mo']);
  });

  it('finds a team with any name, as the usage list writes it', async () => {
    const teams = ['Müller, Meier & Co', 'ü'.repeat(40)];
    for (const [i, team] of teams.entries()) {
      await register(`named-${i}`, { team, plan: 'pro' });
      await send('team', `named-${i}`);
      assert.deepEqual(await lookUp('team', team), ['7 of 10']);
    }

    const rows = await eventually('both teams are listed with their quota', async () => {
      const reply = await request({ port: app.adminPort, path: '/v1/limits/team/usage' });
      const { usage } = reply.json() as { usage: { key: string; percentUsed?: number }[] };
      const known = usage.filter(({ percentUsed }) => percentUsed === 30);
      return known.length === teams.length ? known : undefined;
    });
    for (const { key } of rows) assert.deepEqual(await lookUp('team', key), ['7 of 10']);
  });

  it('finds a team in any part of a key', async () => {
    await register('c', { team: 'parted', plan: 'pro' });
    await send('parts', 'c');
    assert.deepEqual(await lookUp('parts', 'GET,customer:team=parted'), ['7 of 10']);
    assert.deepEqual(await lookUp('parts', 'GET,parted'), ['0 used in 1mo']);
  });

  it('shows what an address has used in the window of each plan', async () => {
    await register('d', { plan: 'pro' });
    await send('address', 'd');
    assert.deepEqual(await lookUp('address', '127.0.0.1'), ['0 used in 1h', '3 used in 2h']);
  });

  it('uses the plan of an API key, or the default rate if it has none', async () => {
    await register('e', { plan: 'pro' });
    await send('key', 'e');
    assert.deepEqual(await lookUp('key', 'e'), ['7 of 10']);
    assert.deepEqual(await lookUp('key', hashText('e')), ['7 of 10']);
    assert.deepEqual(await lookUp('key', 'stranger'), ['2 of 2']);
  });

  it('finds the plan behind a hash that follows the tag of its source', async () => {
    await register('f', { plan: 'pro' });
    await send('tagged', 'f');
    assert.deepEqual(await lookUp('tagged', `${API_KEY}=${hashText('f')}`), ['7 of 10']);
  });

  it('does not guess whether a hash matches the pattern of an override', async () => {
    await send('patterns', 'partner-1');
    assert.deepEqual(await lookUp('patterns', 'partner-1'), ['7 of 10']);
    assert.deepEqual(await lookUp('patterns', hashText('partner-1')), ['3 used in 1h']);
  });

  it('ignores the plan of a customer that has expired', async () => {
    const hourMs = 3_600_000;
    await register('paid', { team: 'grown', plan: 'pro' });
    await register('trial', { team: 'grown', expires: new Date(clock.now() + hourMs) });
    assert.deepEqual(await lookUp('team', 'grown'), ['0 used in 1mo']);

    offsetMs = hourMs;
    assert.deepEqual(await lookUp('team', 'grown'), ['10 of 10']);
  });
});
