/** Real instances whose leaders decide: workers, reloads and crashes. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { sum } from '../../../../src/admin/quantiles.ts';
import { isHigher } from '../../../../src/extensions/peers/leaders/candidates/ranking.ts';
import { PARTITIONS } from '../../../../src/extensions/peers/leaders/wire/messages.ts';
import { request } from '../../../support/clients/http.ts';
import { metric } from '../../../support/instances/metrics.ts';
import type { PeerInstance } from '../../../support/instances/peer-fleet.ts';
import { peersOf, startPeerFleet, TOKEN } from '../../../support/instances/peer-fleet.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { eventually } from '../../../support/time/eventually.ts';

const statusOf = async (
  { gateway }: PeerInstance,
  key: string,
  path = '/shared',
): Promise<number> =>
  (await request({ port: gateway.port, path, headers: { 'x-api-key': key } })).status;

/**
 * Sends more requests than the limit allows, in round-robin order to all instances. Returns how
 * many were allowed.
 */
async function allowedOf(
  instances: readonly PeerInstance[],
  key: string,
  requests: number,
  path?: string,
) {
  let allowed = 0;
  for (let i = 0; i < requests; i++) {
    const status = await statusOf(instances[i % instances.length] as PeerInstance, key, path);
    assert.ok(status === 200 || status === 429, `${status}`);
    if (status === 200) allowed++;
  }
  return allowed;
}

/** Returns how many partitions each instance leads once no partition has to move anymore. */
function finalPartitionsOf(instances: readonly PeerInstance[]): number[] {
  const addresses = instances.map(({ peerAddress }) => peerAddress);
  const leaders = Array.from({ length: PARTITIONS }, (_, partition) =>
    addresses.reduce((a, b) => (isHigher(a, b, partition) ? a : b)),
  );
  return addresses.map((address) => leaders.filter((leader) => leader === address).length);
}

/**
 * Waits until each instance leads all of its partitions, and all instances know that. They also
 * agree while partitions still move to the instance that has started last. A counter that is
 * created during that time can leave a third copy on a former backup.
 */
async function leadTogether(instances: readonly PeerInstance[]): Promise<void> {
  const expected = finalPartitionsOf(instances);
  await eventually('all agree on the final leaders', async () => {
    assert.deepEqual(await valuesOf(instances, PARTITIONS_LED), expected);
    for (const { leaders } of await Promise.all(instances.map(peersOf))) {
      const known = instances.map(
        ({ peerAddress }) => leaders.find(({ address }) => address === peerAddress)?.partitions,
      );
      assert.deepEqual(known, expected);
    }
    return true;
  });
}

/** Returns the sum of the samples that match the pattern, for each instance. */
function valuesOf(instances: readonly PeerInstance[], pattern: RegExp): Promise<number[]> {
  return Promise.all(instances.map(({ gateway }) => metric(gateway.adminUrl, pattern)));
}

/** Returns the samples of the metrics of leaders. */
async function leaderSamplesOf({ gateway }: PeerInstance): Promise<readonly string[]> {
  const text = await (await fetch(`${gateway.adminUrl}/metrics`)).text();
  return text.split('\n').filter((line) => line.startsWith('sluice_leader_'));
}

/** Changes settings of the shared limit by a reload. */
async function reload({ gateway }: PeerInstance, settings: object): Promise<void> {
  const file = gateway.configFile ?? '';
  const config = JSON.parse(readFileSync(file, 'utf8'));
  config.limits.shared = { ...config.limits.shared, ...settings };
  writeFileSync(file, JSON.stringify(config));

  const headers = { authorization: `Bearer ${TOKEN}` };
  const reply = await fetch(`${gateway.adminUrl}/v1/reload`, { method: 'POST', headers });
  assert.equal(reply.status, 200, await reply.text());
}

const PARTITIONS_LED = /^sluice_leader_partitions\{sharing="random-leaders"\}/;
const CLAIMS_WON = /^sluice_leader_claims_total\{sharing="random-leaders",result="won"\}/;

/** Waits until the metrics of the instances show 64 partitions. */
async function leadAllPartitions(instances: readonly PeerInstance[]): Promise<void> {
  await eventually('64 partitions have a leader', async () => {
    assert.equal(sum(await valuesOf(instances, PARTITIONS_LED)), 64);
    return true;
  });
}

describe('limits on which leaders decide', () => {
  const limit = { rate: '10/1d', onFailure: 'deny' };
  // Other tests use the CPU.
  const peers = { timeout: '2s' };

  it('are exact over the workers of all instances', async () => {
    await using upstream = await startUpstream();
    await using fleet = await startPeerFleet({
      sharing: 'random-leaders',
      limit,
      upstream: upstream.url,
      instances: 2,
      peers,
      more: { workers: 2 },
    });
    await leadTogether(fleet.instances);
    for (const key of ['a', 'b', 'c', 'd'])
      assert.equal(await allowedOf(fleet.instances, key, 24), 10);

    await leadAllPartitions(fleet.instances);
    assert.ok(sum(await valuesOf(fleet.instances, CLAIMS_WON)) >= 64);
  });

  it('have a new leader soon after a crash, which knows the counters', async () => {
    await using upstream = await startUpstream();
    await using fleet = await startPeerFleet({
      sharing: 'random-leaders',
      limit,
      upstream: upstream.url,
      instances: 3,
      peers,
    });
    await leadTogether(fleet.instances);
    const keys = Array.from({ length: 12 }, (_, i) => `key-${i}`);
    for (const key of keys) assert.equal(await allowedOf(fleet.instances, key, 6), 6);
    // A leader sends all its changes together, so backups that have later keys are up to date.
    const laterKeys = Array.from({ length: 20 }, (_, i) => `later-${i}`);
    for (const key of laterKeys) assert.equal(await allowedOf(fleet.instances, key, 1), 1, key);
    await eventually('each counter is on its leader and on its backup', async () => {
      const counters = await valuesOf(fleet.instances, /^sluice_counters /);
      const expected = 2 * (keys.length + laterKeys.length);
      assert.equal(sum(counters), expected, `${counters.join(' + ')} counters, not ${expected}`);
      return true;
    });
    const [crashed, ...others] = fleet.instances as [PeerInstance, ...PeerInstance[]];
    await crashed.gateway.kill9();
    let attempt = 0;
    await eventually('all keys have a leader', async () => {
      // Each attempt has its own keys, because ten attempts would use up a quota.
      attempt++;
      const statuses = await Promise.all(
        keys.map((key) => statusOf(others[0] as PeerInstance, `${key}-new-${attempt}`)),
      );
      assert.deepEqual(new Set(statuses), new Set([200]));
      return true;
    });
    await leadTogether(others);
    for (const key of keys) assert.equal(await allowedOf(others, key, 6), 4, key);
  });

  it('can be added and removed by a reload, with their metrics', async () => {
    await using upstream = await startUpstream();
    await using fleet = await startPeerFleet({
      sharing: 'mesh',
      limit: { rate: '10/1d' },
      upstream: upstream.url,
      instances: 2,
      peers,
    });
    await fleet.together();
    for (const instance of fleet.instances) {
      assert.deepEqual(await leaderSamplesOf(instance), []);
      await reload(instance, { ...limit, sharing: 'random-leaders' });
    }
    await leadTogether(fleet.instances);
    assert.equal(await allowedOf(fleet.instances, 'a', 24), 10);
    await leadAllPartitions(fleet.instances);

    for (const instance of fleet.instances) {
      await reload(instance, { sharing: 'mesh' });
      assert.deepEqual(await leaderSamplesOf(instance), []);
    }
  });
});
