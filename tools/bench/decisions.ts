/**
 * The cost of a decision for each sharing strategy that decides in memory, compared with `local` in
 * the same run, the cost of merging counters from peers, and that of finding the records of a
 * client.
 *
 *     node tools/bench/decisions.ts [part of a policy's label, as printed]
 *     node --expose-gc tools/bench/decisions.ts    also measures the memory of a counter
 */

import type { WindowedPolicy } from '../../src/algorithms/policy.ts';
import { algorithmOf } from '../../src/algorithms/registry.ts';
import { systemClock } from '../../src/core/clock.ts';
import { systemRandom } from '../../src/core/random.ts';
import { silentTelemetry } from '../../src/core/telemetry.ts';
import { Callers } from '../../src/customers/callers.ts';
import { parseClient } from '../../src/customers/client-id.ts';
import { ListedKinds } from '../../src/customers/list-readers.ts';
import { Records } from '../../src/customers/records/records.ts';
import { LocalStrategy } from '../../src/sharing/local/local-strategy.ts';
import { decodeCounters, encodeCounters } from '../../src/sharing/replicated/counter-codec.ts';
import type { CounterMessage } from '../../src/sharing/replicated/counter-message.ts';
import { GossipStrategy } from '../../src/sharing/replicated/gossip-strategy.ts';
import { MeshStrategy } from '../../src/sharing/replicated/mesh-strategy.ts';
import { Replica } from '../../src/sharing/replicated/replica.ts';
import type { ReplicatedOptions } from '../../src/sharing/replicated/replicated-strategy.ts';
import type { Check, Strategy } from '../../src/sharing/strategy.ts';
import { facts } from '../../test/limiter/setup.ts';
import { PeerNet } from '../../test/support/peer-net.ts';
import { quantile } from './quantile.ts';

/** What a route without limits needs to know about callers. */
const NO_LIMITS = {
  readsToken: false,
  enforcesToken: false,
  enforcesCustomer: false,
  requiresCustomer: false,
};

const KEYS = 2_000;
const ROUNDS = 60;
/** The first rounds are not counted, because the code is not optimized yet. */
const WARM_UP_ROUNDS = 3;
const PEERS = 16;

const INTERVAL = 100;
const SLIDING = {
  algorithm: 'sliding-window',
  limit: 1_000_000,
  windowMs: 60_000,
  buckets: 36,
} as const;

const POLICIES: Readonly<Record<string, WindowedPolicy>> = {
  'sliding window': SLIDING,
  'fixed window': { algorithm: 'fixed-window', limit: 1_000_000, windowMs: 60_000 },
  'token bucket': {
    algorithm: 'token-bucket',
    limit: 1_000_000,
    windowMs: 60_000,
    burst: 1_000_000,
  },
};

function options(): ReplicatedOptions {
  const host = new PeerNet().host('a:1');
  return {
    clock: systemClock,
    random: systemRandom,
    channel: host.channel,
    membership: host.membership,
    telemetry: silentTelemetry,
    codec: { encode: encodeCounters, decode: decodeCounters },
    intervalMs: INTERVAL,
    maxKeys: 1_000_000,
  };
}

const WAYS: Readonly<Record<string, () => Strategy>> = {
  local: () =>
    new LocalStrategy({ clock: systemClock, maxKeys: 1_000_000, telemetry: silentTelemetry }),
  mesh: () => new MeshStrategy(options()),
  gossip: () => new GossipStrategy({ ...options(), fanout: 3 }),
};

/** Nanoseconds per decision, including about 30 ns for reading the clock. */
function time(strategy: Strategy, groups: readonly (readonly Check[])[], into: Float64Array): void {
  for (let i = 0; i < groups.length; i++) {
    const group = groups[i] ?? [];
    const from = process.hrtime.bigint();
    void strategy.reserve(group);
    into[i] = Number(process.hrtime.bigint() - from);
  }
}

function countsOf(
  counters: readonly string[],
  policy: WindowedPolicy,
  charged: number,
): CounterMessage {
  const { bucketMs, bucketCount } = algorithmOf(policy).replicaBuckets(policy, INTERVAL);
  const origins = Array.from({ length: PEERS }, (_, i) => ({
    address: `peer${i}:1`,
    incarnation: 1,
    ageMs: 0,
  }));
  const index = Math.floor(systemClock.now() / bucketMs);
  const counts = origins.map((_, origin) => ({ origin, charged, refunded: 0, requested: charged }));
  return {
    origins,
    records: counters.map((counter) => ({
      counter,
      bucketMs,
      bucketCount,
      epoch: 0,
      depth: 0,
      index,
      counts,
    })),
  };
}

async function decisions(): Promise<void> {
  const wanted = process.argv[2] ?? '';
  for (const [label, policy] of Object.entries(POLICIES)) {
    if (!label.includes(wanted)) continue;
    await compareStrategies(`${label}, no requests at other instances`, policy, false);
    await compareStrategies(`${label}, counters of ${PEERS} peers`, policy, true);
  }
}

/** Lets the strategies decide in turns, and prints a line for each. */
async function compareStrategies(
  title: string,
  policy: WindowedPolicy,
  hasPeers: boolean,
): Promise<void> {
  const counters = Array.from({ length: KEYS }, (_, i) => `bench:k${i}`);
  const groups = counters.map((counter): Check[] => [
    { limit: 'bench', counter, policy, cost: 1, shadow: false, onFailure: 'local', lease: false },
  ]);
  const contestants = Object.entries(WAYS).map(([name, make]) => ({
    name,
    strategy: make(),
    times: new Float64Array(ROUNDS * KEYS),
  }));

  for (let round = 0; round < ROUNDS; round++) {
    for (const { strategy, times } of contestants) {
      if (hasPeers && 'merge' in strategy) {
        const message = countsOf(counters, policy, round + 1);
        (strategy as unknown as { merge(m: CounterMessage): void }).merge(message);
      }
      time(strategy, groups, times.subarray(round * KEYS));
    }
  }

  const rows = contestants.map(({ name, times }) => {
    const sorted = times.subarray(WARM_UP_ROUNDS * KEYS).sort();
    return { name, p50: quantile(sorted, 0.5), p99: quantile(sorted, 0.99) };
  });
  const [local] = rows;
  const ratio = (a: number, b = 1): string => `${(a / b).toFixed(2)} × local`;
  process.stdout.write(`\n${title}\n`);
  for (const { name, p50, p99 } of rows) {
    const median = `p50 ${String(p50).padStart(5)} ns (${ratio(p50, local?.p50)})`;
    const tail = `p99 ${String(p99).padStart(6)} ns (${ratio(p99, local?.p99)})`;
    process.stdout.write(`  ${name.padEnd(15)} ${median}   ${tail}\n`);
  }

  for (const { strategy } of contestants) await strategy.close();
}

function merging(): void {
  const replica = new Replica({
    self: { address: 'a:1', incarnation: 1 },
    maxCounters: 100_000,
    relays: false,
    onEvict: () => {},
    onMerge: () => {},
  });
  const counters = Array.from({ length: 50 }, (_, i) => `bench:k${i}`);
  const now = systemClock.now();
  const one = (peer: number, charged: number): CounterMessage => ({
    origins: [{ address: `peer${peer}:1`, incarnation: 1, ageMs: 0 }],
    records: counters.map((counter) => ({
      counter,
      bucketMs: 60_000,
      bucketCount: 2,
      epoch: 0,
      depth: 0,
      index: Math.floor(now / 60_000),
      counts: [{ origin: 0, charged, refunded: 0, requested: charged }],
    })),
  });
  let encoding = 0;
  let decoding = 0;
  let merging = 0;
  let records = 0;
  for (let round = 1; round <= 60; round++) {
    for (let peer = 0; peer < 200; peer++) {
      const message = one(peer, round);
      let from = process.hrtime.bigint();
      const payloads = encodeCounters(message, 1_200);
      if (round > 10) encoding += Number(process.hrtime.bigint() - from);
      from = process.hrtime.bigint();
      const read = payloads.map(decodeCounters);
      if (round > 10) decoding += Number(process.hrtime.bigint() - from);
      from = process.hrtime.bigint();
      for (const each of read) replica.merge(each, now, 0);
      if (round > 10) {
        merging += Number(process.hrtime.bigint() - from);
        records += counters.length;
      }
    }
  }
  const each = (sum: number): string => `${(sum / records).toFixed(0)} ns`;
  process.stdout.write(
    '\none record of a delta (50 per message, 200 instances): ' +
      `encode ${each(encoding)}, decode ${each(decoding)}, merge ${each(merging)}\n`,
  );
}

/** Requests of `KEYS` clients, with records of customers and one blocked client. */
function identifying(): void {
  const idOf = (client: string): string => {
    const id = parseClient(client);
    return 'value' in id ? id.value : '';
  };
  const keys = Array.from({ length: 100_000 }, (_, i) => `sk-live-${String(i).padStart(24, '0')}`);
  const customers = [
    { kind: 'header', name: 'x-api-key' } as const,
    { kind: 'header', name: 'authorization' } as const,
  ];
  for (const blocked of [undefined, '203.0.113.0/24', 'header:x-api-key=sk-stolen']) {
    for (const count of [0, keys.length]) {
      const records = new Records(systemClock);
      const deps = { records, listedKinds: new ListedKinds(records) };
      const callers = new Callers(
        { block: [], exempt: [], customers: count === 0 ? [] : customers },
        deps,
      );
      const clients = keys.slice(0, count).map((key) => idOf(`header:x-api-key=${key}`));
      void records.put(
        clients.map((client) => ({ kind: 'customer', client, value: { plan: 'pro' } })),
      );
      if (blocked !== undefined) {
        void records.put([{ kind: 'block', client: idOf(blocked), value: {} }]);
      }
      const times = ['x-api-key', 'authorization'].map((name) => {
        const value = (key: string): string => (name === 'authorization' ? `Bearer ${key}` : key);
        const requests = keys
          .slice(0, KEYS)
          .map((key) => facts({ headers: { [name]: value(key) } }));
        const rounds = Array.from({ length: 4 * ROUNDS }, () => {
          const from = process.hrtime.bigint();
          for (const request of requests) void callers.find(request, NO_LIMITS);
          return Number(process.hrtime.bigint() - from) / KEYS;
        });
        return `${name} ${quantile(new Float64Array(rounds).sort(), 0.5).toFixed(0)} ns`;
      });
      process.stdout.write(
        `${count} customers, blocked: ${blocked ?? 'none'}: ${times.join(', ')}\n`,
      );
    }
  }
}

/**
 * Counters that every instance charges in every bucket of a sliding window: the maximum memory of a
 * counter.
 */
function memory(): void {
  const gc = (globalThis as { gc?: () => void }).gc;
  if (gc === undefined) return;
  const { bucketMs, bucketCount } = algorithmOf(SLIDING).replicaBuckets(SLIDING, INTERVAL);
  for (const peers of [1, 4, 16, 200]) {
    const replica = new Replica({
      self: { address: 'a:1', incarnation: 1 },
      maxCounters: 1_000_000,
      relays: false,
      onEvict: () => {},
      onMerge: () => {},
    });
    const now = systemClock.now();
    gc();
    const before = process.memoryUsage().heapUsed;
    const keys = Math.floor(20_000 / peers) + 1_000;
    const newest = Math.floor(now / bucketMs);
    for (let key = 0; key < keys; key++) {
      const origins = Array.from({ length: peers }, (_, i) => ({
        address: `p${i}:1`,
        incarnation: 1,
        ageMs: 0,
      }));
      const counts = origins.map((_, origin) => ({
        origin,
        charged: key,
        refunded: 0,
        requested: key,
      }));
      const counter = `bench:k${key}`;
      for (let index = newest - bucketCount + 1; index <= newest; index++) {
        const records = [{ counter, bucketMs, bucketCount, epoch: 0, depth: 0, index, counts }];
        replica.merge({ origins, records }, now, 0);
      }
    }
    gc();
    const bytes = (process.memoryUsage().heapUsed - before) / keys;
    process.stdout.write(
      `a key of ${peers} peers in all ${bucketCount} buckets: ${bytes.toFixed(0)} bytes, ` +
        `${(bytes / bucketCount).toFixed(0)} a bucket (${replica.size})\n`,
    );
  }
}

await decisions();
identifying();
merging();
memory();
