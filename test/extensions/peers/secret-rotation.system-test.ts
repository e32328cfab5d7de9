/** Real instances replace their secret under load, as docs/guides/rotate-secrets.md says. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { request } from '../../support/clients/http.ts';
import { metric } from '../../support/instances/metrics.ts';
import type { PeerInstance } from '../../support/instances/peer-fleet.ts';
import { callAdmin, startPeerFleet } from '../../support/instances/peer-fleet.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const OLD = 'the secret that has leaked';
const NEW = 'the secret that replaces it';
const STEPS = [[OLD, NEW], [NEW, OLD], NEW];
const LIMIT = 1_000_000;
/** Enough keys that every instance is the leader of some. */
const KEYS = Array.from({ length: 12 }, (_, i) => `customer-${i}`);
const PAUSE_MS = 10;

async function statusOf({ gateway }: PeerInstance, key: string): Promise<number> {
  const headers = { 'x-api-key': key };
  return (await request({ port: gateway.port, path: '/shared', headers })).status;
}

async function reloadWith(instance: PeerInstance, secret: string | string[]): Promise<void> {
  const { configFile } = instance.gateway;
  assert.ok(configFile);
  const config = JSON.parse(readFileSync(configFile, 'utf8'));
  writeFileSync(configFile, JSON.stringify({ ...config, peers: { ...config.peers, secret } }));
  assert.ok((await callAdmin(instance, 'POST', '/v1/reload')).ok);
}

/** Sends requests of all keys to all instances, like clients behind a load balancer. */
class BalancedLoad {
  readonly allowed = new Map(KEYS.map((key) => [key, 0]));
  readonly failures: string[] = [];
  readonly #targets: readonly PeerInstance[];
  readonly #finished: Promise<void>;
  #isRunning = true;
  rounds = 0;

  constructor(instances: readonly PeerInstance[]) {
    this.#targets = instances;
    this.#finished = this.#run();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isRunning = false;
    await this.#finished;
  }

  async #run(): Promise<void> {
    while (this.#isRunning) {
      const sent = KEYS.flatMap((key) => this.#targets.map((each) => this.#send(each, key)));
      await Promise.all(sent);
      this.rounds++;
      await sleep(PAUSE_MS);
    }
  }

  async #send(instance: PeerInstance, key: string): Promise<void> {
    const status = await statusOf(instance, key).catch(String);
    if (status === 200) this.allowed.set(key, (this.allowed.get(key) ?? 0) + 1);
    else this.failures.push(`${instance.peerAddress}: ${status}`);
  }
}

it('a rotation of the secret loses no request, count, customer or block', async (t) => {
  const upstream = await startUpstream();
  t.after(() => upstream.close());
  await using fleet = await startPeerFleet({
    sharing: 'random-leaders',
    limit: { rate: `${LIMIT}/1d`, algorithm: 'sliding-window', plans: { pro: { rate: '5/1d' } } },
    upstream: upstream.url,
    instances: 3,
    // On a busy machine, leaders sometimes need more than the default of 250 ms.
    peers: { secret: OLD, timeout: '5s' },
    more: { customers: 'header:x-api-key', shutdownDelay: 0 },
  });
  await fleet.together();
  const [first] = fleet.instances;
  assert.ok(first);
  assert.ok((await callAdmin(first, 'PUT', '/v1/customers/acme', { plan: 'pro' })).ok);
  assert.ok((await callAdmin(first, 'PUT', '/v1/blocked/header:x-api-key=stolen', {})).ok);
  for (const instance of fleet.instances)
    await eventually('the block applies', async () => (await statusOf(instance, 'stolen')) === 403);

  const load = new BalancedLoad(fleet.instances);
  {
    await using _running = load;
    for (const secret of STEPS) {
      for (const instance of fleet.instances) {
        await reloadWith(instance, secret);
        const { rounds } = load;
        await eventually('a round of requests ends', () => load.rounds > rounds);
      }
    }
  }

  assert.deepEqual(load.failures, []);
  t.diagnostic(`${[...load.allowed.values()].reduce((a, b) => a + b)} requests`);
  for (const instance of fleet.instances) {
    const counted = new Map<string, number>();
    for (const key of KEYS) {
      const response = await callAdmin(instance, 'GET', `/v1/limits/shared/keys/${key}`);
      const { counters } = (await response.json()) as { counters: [{ remaining: number }] };
      counted.set(key, LIMIT - counters[0].remaining);
    }
    assert.deepEqual(counted, load.allowed);
    const rejections = /^sluice_peer_rejections_total\{reason="unauthenticated"\}/;
    assert.equal(await metric(instance.gateway.adminUrl, rejections), 0);
  }

  // A process that has never had the old secret gets the records from its peers.
  await first.gateway.stop();
  await first.restart({ peers: { secret: NEW } });
  await fleet.together();
  for (const instance of fleet.instances) {
    await eventually('the block applies', async () => (await statusOf(instance, 'stolen')) === 403);
    assert.equal((await callAdmin(instance, 'GET', '/v1/customers/acme')).status, 200);
  }
});
