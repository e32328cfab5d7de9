/**
 * Real instances share a limit without Redis, with each strategy: they find each other, never
 * exceed the limit, and recover from crashes. How far concurrent traffic may exceed it is proven in
 * virtual time: test/extensions/peers/replicated/published-bounds.system-test.ts
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { PEER_SHARINGS } from '../../../src/base/vocabulary/sharings.ts';
import { request } from '../../support/clients/http.ts';
import { metric } from '../../support/instances/metrics.ts';
import type {
  PeerFleet,
  PeerInstance,
  PeerSharingName,
} from '../../support/instances/peer-fleet.ts';
import { peersOf, startPeerFleet, TOKEN } from '../../support/instances/peer-fleet.ts';
import type { Etcd } from '../../support/servers/etcd.ts';
import { startEtcd } from '../../support/servers/etcd.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const INSTANCES = 3;
const LIMIT = 6;
const KEY = 'k';

const statusOf = async ({ gateway }: PeerInstance, sharing: PeerSharingName): Promise<number> =>
  (await request({ port: gateway.port, path: `/${sharing}`, headers: { 'x-api-key': KEY } }))
    .status;

async function remainingAt(
  { gateway }: PeerInstance,
  sharing: PeerSharingName,
): Promise<number | undefined> {
  const headers = { authorization: `Bearer ${TOKEN}` };
  const response = await fetch(`${gateway.adminUrl}/v1/limits/${sharing}/keys/${KEY}`, { headers });
  const { counters } = (await response.json()) as { counters: { remaining: number }[] };
  return counters[0]?.remaining;
}

describe('three instances without Redis', () => {
  let etcd: Etcd;
  let upstream: Upstream;
  let cluster: PeerFleet;
  before(async () => {
    [upstream, etcd] = await Promise.all([startUpstream(), startEtcd()]);
    // A day has no boundary during the test: charges of a sliding window expire after a day.
    const limit = { key: 'header:x-api-key', rate: `${LIMIT}/1d`, algorithm: 'sliding-window' };
    cluster = await startPeerFleet({
      sharing: 'mesh',
      limit: {},
      upstream: upstream.url,
      instances: INSTANCES,
      // On a busy machine, leaders sometimes need more than the default of 250 ms, after which
      // `onFailure` decides.
      peers: { timeout: PATIENCE },
      more: {
        etcd: { endpoints: [etcd.endpoint], keyPrefix: 'shop' },
        limits: Object.fromEntries(
          PEER_SHARINGS.map((sharing) => [sharing, { ...limit, sharing }]),
        ),
        routes: PEER_SHARINGS.map((sharing) => ({
          match: { path: `/${sharing}` },
          upstream: 'app',
          limits: [sharing],
        })),
      },
    });
    await cluster.together();
  });
  after(async () => {
    await cluster?.[Symbol.asyncDispose]();
    await etcd?.stop();
    await upstream?.close();
  });

  const allKnow = (sharing: PeerSharingName, remaining: number): Promise<unknown> =>
    eventually(`all instances know that ${remaining} remain`, async () => {
      const known = await Promise.all(
        cluster.instances.map((instance) => remainingAt(instance, sharing)),
      );
      return known.every((each) => each === remaining);
    });

  for (const sharing of PEER_SHARINGS) {
    it(`share a limit with ${sharing}`, async () => {
      for (const instance of cluster.instances)
        assert.equal(await statusOf(instance, sharing), 200);
      for (let remaining = LIMIT - INSTANCES; remaining > 0; remaining--) {
        await allKnow(sharing, remaining);
        const instance = cluster.instances[remaining % INSTANCES] as PeerInstance;
        // An instance may have to wait for its share of the last units, but charges nothing while
        // it waits.
        await eventually('it is allowed', async () => (await statusOf(instance, sharing)) === 200);
      }
      await allKnow(sharing, 0);
      for (const instance of cluster.instances)
        assert.equal(await statusOf(instance, sharing), 429);
    });
  }

  it('count their messages, and accept all of them', async () => {
    for (const { gateway } of cluster.instances) {
      for (const sharing of [...PEER_SHARINGS, 'membership']) {
        const sent = new RegExp(
          `^sluice_peer_messages_total\\{sharing="${sharing}",direction="sent"\\}`,
        );
        assert.ok((await metric(gateway.adminUrl, sent)) > 0, sharing);
      }
      for (const reason of ['malformed', 'unauthenticated', 'version']) {
        const rejected = new RegExp(`^sluice_peer_rejections_total\\{reason="${reason}"\\}`);
        assert.equal(await metric(gateway.adminUrl, rejected), 0, reason);
      }
    }
  });

  it('keep the counts of a crashed instance, which learns them when it is back', async () => {
    const [crashed] = cluster.instances as [PeerInstance];
    const others = cluster.instances.filter((instance) => instance !== crashed);
    await crashed.gateway.kill9();
    await eventually('the others know that it has ended', async () => {
      const reports = await Promise.all(others.map(peersOf));
      return reports.every(
        ({ visibleShare, peers }) =>
          visibleShare === 1 &&
          peers.some(({ address, state }) => address === crashed.peerAddress && state === 'gone'),
      );
    });
    for (const sharing of PEER_SHARINGS) {
      for (const instance of others) assert.equal(await statusOf(instance, sharing), 429, sharing);
    }
    await crashed.restart();
    await cluster.together();
    for (const sharing of PEER_SHARINGS) {
      await allKnow(sharing, 0);
      assert.equal(await statusOf(crashed, sharing), 429, sharing);
    }
  });
});
