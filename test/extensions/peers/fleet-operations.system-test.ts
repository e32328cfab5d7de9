/**
 * Replicated sharing from the operator's view: discovery, configuration errors, reloads, resets,
 * shutdown.
 */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { after, before, describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { metric } from '../../support/instances/metrics.ts';
import type {
  PeerFleet,
  PeerFleetOptions,
  PeerInstance,
} from '../../support/instances/peer-fleet.ts';
import { peersOf, startPeerFleet, TOKEN } from '../../support/instances/peer-fleet.ts';
import { startEtcd } from '../../support/servers/etcd.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { ENDLESS } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';

const LIMIT = { rate: `4/${ENDLESS}`, algorithm: 'fixed-window' };
const KEY = { 'x-api-key': 'k' };

const statusOf = async ({ gateway }: PeerInstance, path = '/shared'): Promise<number> =>
  (await request({ port: gateway.port, path, headers: KEY })).status;

const admin = ({ gateway }: PeerInstance, method: string, path: string) =>
  request({ port: gateway.adminPort, method, path, headers: { Authorization: `Bearer ${TOKEN}` } });

const remainingAt = async (instance: PeerInstance): Promise<number | undefined> => {
  const reply = (await admin(instance, 'GET', '/v1/limits/shared/keys/k')).json() as {
    counters: { remaining: number }[];
  };
  return reply.counters[0]?.remaining;
};

/** The first two instances. */
function pair({ instances: [a, b] }: PeerFleet): readonly [PeerInstance, PeerInstance] {
  assert.ok(a && b);
  return [a, b];
}

describe('instances without Redis', () => {
  let upstream: Upstream;
  before(async () => {
    upstream = await startUpstream();
  });
  after(() => upstream.close());

  const fleet = (more: Partial<PeerFleetOptions> = {}): Promise<PeerFleet> =>
    startPeerFleet({
      sharing: 'mesh',
      limit: LIMIT,
      upstream: upstream.url,
      instances: 2,
      processes: [],
      ...more,
    });

  /** Each instance knows the counters of the other. */
  async function sharesOneLimit(cluster: PeerFleet): Promise<void> {
    await cluster.together();
    const [a, b] = pair(cluster);
    assert.deepEqual([await statusOf(a), await statusOf(a), await statusOf(a)], [200, 200, 200]);
    await eventually('the peer has the counter', async () => (await remainingAt(b)) === 1);
    // The remaining units are divided by demand at first, and all of it was on the other instance.
    await eventually('the peer allows the last one', async () => (await statusOf(b)) === 200);
    await eventually(
      'the first instance has the counter',
      async () => (await remainingAt(a)) === 0,
    );
    assert.deepEqual([await statusOf(b), await statusOf(a)], [429, 429]);
  }

  it('discover each other through Redis, and deregister when they stop', async () => {
    await using redis = await startRedis();
    await using cluster = await fleet({
      processes: [1],
      peers: { discovery: { registry: 'redis' } },
      more: { redis: { url: redis.url, keyPrefix: 'shop' } },
    });
    await sharesOneLimit(cluster);
    const [a, b] = pair(cluster);
    assert.equal((await redis.cli('ZCARD', 'shop:{fleet}:peers')).trim(), '2');
    assert.equal(await b.gateway.stop(), 0);
    assert.equal(
      (await redis.cli('ZRANGE', 'shop:{fleet}:peers', '0', '-1')).trim(),
      a.peerAddress,
    );
    const { peers, visibleShare } = await peersOf(a);
    assert.deepEqual([peers[0]?.state, visibleShare], ['gone', 1]);
  });

  it('discover each other through etcd', async () => {
    await using etcd = await startEtcd();
    await using cluster = await fleet({
      peers: { discovery: { registry: 'etcd' } },
      more: { etcd: { endpoints: [etcd.endpoint], keyPrefix: 'shop' } },
    });
    await sharesOneLimit(cluster);
    assert.match(
      await etcd.ctl('get', '--prefix', '--keys-only', 'shop/hosts/'),
      /shop\/hosts\/127\.0\.0\.1:\d+/,
    );
    // Without a limit that needs leaders, there is no election.
    assert.equal(await etcd.ctl('get', '--prefix', '--keys-only', 'shop/leaders/'), '');
  });

  it('name the key prefix as a possible cause if another application uses it', async () => {
    await using etcd = await startEtcd();
    await using cluster = await fleet({
      peers: { discovery: { registry: 'etcd' } },
      peersOf: (instance) => ({ secret: `the secret of application ${instance}` }),
      more: { etcd: { endpoints: [etcd.endpoint], keyPrefix: 'shop' } },
    });
    const warning = await eventually('an instance warns of the other secret', () =>
      cluster.instances
        .flatMap(({ gateway }) => gateway.stdout().split('\n'))
        .find((line) => line.includes('a peer has a different secret')),
    );
    assert.match(warning, /another application.*keyPrefix/);
  });

  it('communicate over TCP alone if configured', async () => {
    await using cluster = await fleet({ peers: { transport: 'tcp' } });
    await sharesOneLimit(cluster);
  });

  it('apply a changed peer list', async () => {
    await using cluster = await fleet({ instances: 3, processes: [2] });
    await cluster.together();
    const [a, b, c] = cluster.instances;
    assert.ok(a && b && c);
    writeFileSync(
      cluster.list,
      readFileSync(cluster.list, 'utf8').replace(c.peerAddress, '# moved'),
    );
    await c.gateway.kill9();
    await eventually('it is gone for both', async () => {
      const reports = await Promise.all([a, b].map(peersOf));
      return reports.every(({ visibleShare, peers }) => {
        const moved = peers.find(({ address }) => address === c.peerAddress);
        return visibleShare === 1 && (moved === undefined || moved.state === 'gone');
      });
    });
  });

  it('with different secrets ignore and count each other’s messages', async () => {
    await using cluster = await fleet({ peersOf: (i) => ({ secret: `the secret of peer ${i}` }) });
    const [a, b] = pair(cluster);
    await eventually('messages are rejected', () =>
      metric(a.gateway.adminUrl, /^sluice_peer_rejections_total\{reason="unauthenticated"\}/).then(
        (n) => n > 0,
      ),
    );
    assert.deepEqual([await statusOf(a), await statusOf(b)], [200, 200]);
    assert.equal(await metric(a.gateway.adminUrl, /^sluice_peers\{state="alive"\}/), 0);
  });

  it('start to share a limit after a reload', async () => {
    await using cluster = await fleet();
    await cluster.together();
    for (const instance of cluster.instances) {
      const file = instance.gateway.configFile;
      assert.ok(file);
      writeFileSync(
        file,
        readFileSync(file, 'utf8').replace('"sharing":"local"', '"sharing":"gossip"'),
      );
      // The file watcher may apply the edit first, so only the log is sure to name the change.
      assert.equal((await admin(instance, 'POST', '/v1/reload')).status, 200);
      await eventually('the change is logged', () =>
        instance.gateway.stdout().includes('limit alone: sharing local → gossip'),
      );
    }
    const [a, b] = pair(cluster);
    for (let i = 0; i < 4; i++) assert.equal(await statusOf(a, '/alone'), 200);
    await eventually('the peer denies, too', async () => (await statusOf(b, '/alone')) === 429);
  });

  it('all reset a key that is reset on one of them', async () => {
    await using cluster = await fleet();
    await sharesOneLimit(cluster);
    const [a, b] = pair(cluster);
    const reply = await admin(b, 'DELETE', '/v1/limits/shared/keys/k');
    assert.deepEqual(reply.json(), { limit: 'shared', key: 'k', existed: true });
    await eventually('the key is free again', async () => (await statusOf(b)) === 200);
    await eventually(
      'the first instance has received the reset',
      async () => (await remainingAt(a)) === 3,
    );
    await eventually('the key is free there, too', async () => (await statusOf(a)) === 200);
  });

  it('report a port in use in one line', async () => {
    await using cluster = await fleet({ instances: 1 });
    const [instance] = cluster.instances;
    const file = instance?.gateway.configFile;
    assert.ok(file);
    const other = JSON.parse(readFileSync(file, 'utf8')) as object;
    await assert.rejects(
      startAsChildProcess({
        config: { ...other, listen: '127.0.0.1:0', admin: { listen: '127.0.0.1:0' } },
      }),
      /exited \(code 2\)(?:.|\n)*cannot listen on 127\.0\.0\.1:\d+: address in use/,
    );
  });
});
