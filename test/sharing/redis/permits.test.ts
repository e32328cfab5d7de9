/** Requests in progress keep their permits when Redis loses its data. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { formatRequest, HttpConnection } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { metric } from '../../support/instances/metrics.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const MAX = 6;

it('three instances never exceed max requests in progress when Redis restarts empty', async () => {
  await using redis = await startRedis();
  const inFlight = { '/local': 0, '/deny': 0 };
  // Never responds: each request is in progress until the test ends.
  await using upstream = await startUpstream(({ url }) => {
    inFlight[url as keyof typeof inFlight] += 1;
  });
  const limit = { key: 'global', sharing: 'redis', algorithm: 'concurrency', max: MAX };
  const config = {
    listen: '127.0.0.1:0',
    admin: { listen: '127.0.0.1:0' },
    log: { level: 'error' },
    redis: { url: redis.url, timeout: PATIENCE, instances: 3 },
    upstreams: { app: { servers: [upstream.url] } },
    routes: ['local', 'deny'].map((name) => ({
      match: { path: `/${name}` },
      upstream: 'app',
      limits: [name],
    })),
    limits: { local: { ...limit, onFailure: 'local' }, deny: { ...limit, onFailure: 'deny' } },
  };
  await using started = new AsyncDisposableStack();
  const gateways = await Promise.all(
    [0, 1, 2].map(async () => started.use(await startInProcess(config))),
  );

  /**
   * Sends a request to each instance, one after the other. Resolves with the number of denied ones.
   */
  const offer = async (path: keyof typeof inFlight): Promise<number> => {
    let denied = 0;
    for (const { port } of gateways) {
      const client = started.use(await HttpConnection.open(port));
      const before = inFlight[path];
      let answered = false;
      client.write(formatRequest({ port, path }));
      client.readSome().then(
        () => {
          answered = true;
        },
        () => {},
      );
      await eventually('it is decided', () => answered || inFlight[path] > before);
      if (answered) denied += 1;
    }
    return denied;
  };
  for (const path of ['/local', '/deny'] as const) {
    assert.deepEqual([await offer(path), await offer(path), await offer(path)], [0, 0, 3]);
  }
  for (const { adminUrl } of gateways) {
    await eventually(
      'the instance knows the others',
      async () => (await metric(adminUrl, /^sluice_live_processes/)) === 3,
    );
  }

  const decidedByRedis = (): Promise<number[]> =>
    Promise.all(
      gateways.map(({ adminUrl }) => metric(adminUrl, /^sluice_store_roundtrip_seconds_count/)),
    );
  const before = await decidedByRedis();
  await redis.restart();
  await eventually(
    'Redis decides again for every instance',
    async () => {
      assert.deepEqual([await offer('/local'), await offer('/deny')], [3, 3]);
      return (await decidedByRedis()).every((count, i) => count > (before[i] ?? 0));
    },
    { every: 50 },
  );
  assert.deepEqual(inFlight, { '/local': MAX, '/deny': MAX });
});
