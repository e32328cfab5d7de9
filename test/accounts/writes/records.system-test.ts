/** Changes that operators make at run time reach all instances, and survive restarts. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const HEADERS = { 'x-api-key': 'k-42' };

async function change({ adminUrl }: RunningApp, path: string, body?: object): Promise<void> {
  const method = body === undefined ? 'DELETE' : 'PUT';
  const headers = { 'content-type': 'application/json' };
  const response = await fetch(`${adminUrl}/v1/${path}`, {
    method,
    ...(body && { headers, body: JSON.stringify(body) }),
  });
  assert.ok(response.ok, `${response.status} ${await response.text()}`);
}

async function statusOf({ url }: RunningApp): Promise<number> {
  const response = await fetch(url, { headers: HEADERS });
  await response.arrayBuffer();
  return response.status;
}

describe('a customer', () => {
  let upstream: Upstream;
  let folder: string;
  before(async () => {
    upstream = await startUpstream();
    folder = temporaryFolder('records');
  });
  after(async () => {
    await upstream.close();
  });

  const start = (name: string, shared: object): Promise<RunningApp> =>
    startInProcess({
      data: join(folder, name),
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app', limits: ['monthly'] }],
      limits: {
        monthly: {
          key: 'header:x-api-key',
          rate: '3/1mo',
          calendar: MID_MONTH,
          plans: { pro: { rate: '5/1mo' } },
        },
      },
      ...shared,
    });

  it('is upgraded on all instances, keeps its used quota, and both survive a restart', async () => {
    await using redis = await startRedis({
      args: ['--appendonly', 'yes', '--appendfsync', 'always'],
    });
    const startAll = async () => {
      const apps = await Promise.all(
        ['a', 'b', 'c'].map((name) =>
          start(name, { redis: { url: redis.url, timeout: PATIENCE } }),
        ),
      );
      const stop = async (): Promise<void> =>
        void (await Promise.all(apps.map((app) => app[Symbol.asyncDispose]())));
      /** Sends requests to all in round-robin order. */
      const statuses = async (count: number) => {
        const found: number[] = [];
        for (let i = 0; i < count; i++) found.push(await statusOf(apps[i % 3] as RunningApp));
        return found;
      };
      return { apps, statuses, [Symbol.asyncDispose]: stop };
    };
    {
      await using fleet = await startAll();
      const [a, b] = fleet.apps as [RunningApp, RunningApp];
      assert.deepEqual(await fleet.statuses(4), [200, 200, 200, 429]);
      await change(a, 'customers/header:x-api-key=k-42', { plan: 'pro' });
      await eventually('b allows one more', async () => (await statusOf(b)) === 200);
    }
    await redis.restart();
    await using fleet = await startAll();
    assert.deepEqual(await fleet.statuses(3), [200, 429, 429]);
  });

  it('stays blocked if an instance starts without Redis', async () => {
    const redis = await startRedis();
    const first = await start('d', { redis: { url: redis.url, timeout: PATIENCE } });
    await change(first, 'blocked/header:x-api-key=k-42', { reason: 'abuse' });
    assert.equal(await statusOf(first), 403);
    await first[Symbol.asyncDispose]();
    await redis.stop();
    await using second = await start('d', { redis: { url: redis.url, timeout: PATIENCE } });
    assert.equal(await statusOf(second), 403);
  });

  it('is blocked and unblocked on all peers', async () => {
    const ports = [await freePort(), await freePort()];
    const discovery = { hosts: ports.map((port) => `127.0.0.1:${port}`) };
    const peer = (port: number): Promise<RunningApp> =>
      start(`peer-${port}`, { peers: { listen: `127.0.0.1:${port}`, discovery } });
    await using a = await peer(ports[0] ?? 0);
    await using b = await peer(ports[1] ?? 0);
    await change(a, 'blocked/header:x-api-key=k-42', {});
    await eventually('b blocks it', async () => (await statusOf(b)) === 403);
    await change(b, 'blocked/header:x-api-key=k-42');
    await eventually('a does not block it', async () => (await statusOf(a)) !== 403);
  });
});
