/**
 * Measures a recovery with many counters, for docs/concepts/benchmarks.md. Three instances count
 * requests for all keys during an outage of Redis, and serve live traffic while Redis returns.
 *
 * Prints a Markdown table to stdout and progress to stderr. Needs an otherwise idle machine.
 */
import assert from 'node:assert/strict';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Command } from 'commander';
import { Redis as Client } from 'ioredis';
import { Agent } from 'undici';
import { hashSlot } from '../../src/redis/connections/hash-slot.ts';
import { hashText } from '../../src/request/keys/key-hash.ts';
import type { Gateway } from '../../test/support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../test/support/instances/gateway-process.ts';
import { metric } from '../../test/support/instances/metrics.ts';
import type { TimedAnswer } from '../../test/support/instances/redis-fleet.ts';
import { ask } from '../../test/support/instances/redis-fleet.ts';
import type { Redis } from '../../test/support/servers/redis.ts';
import { startRedis } from '../../test/support/servers/redis.ts';
import { startRedisCluster } from '../../test/support/servers/redis-cluster.ts';
import { eventually } from '../../test/support/time/eventually.ts';
import { wholeNumberFrom } from '../whole-number.ts';
import { describeCommit, describeMachine } from './machine.ts';

const ROOT = join(import.meta.dirname, '../..');
const INSTANCES = 3;
const LIMIT = 100;
/** Each limit has the route of its name. */
const WINDOW_MS = { hourly: 3_600_000, short: 10_000 };
type LimitName = keyof typeof WINDOW_MS;

/** A busy key nearly uses up its limit in the outage, so each instance has a full log for it. */
const BUSY = { fraction: 0.003, requests: 93 };
/** The count of every hundredth light key is verified at the end. */
const VERIFIED_EVERY = 100;
const PARALLEL_REQUESTS = 96;

/** The live traffic starts this long before Redis returns, so that the floods use up a limit. */
const LEAD_MS = 5_000;
const HONEST_CLIENTS = 10;
const PER_SECOND = { flood: 50, honestClient: 8, lightKeys: 200 };

const SAMPLE_MS = 100;
const PING_MS = 5;
/** Redis looks up fewer keys than this for one live request, or for one sample of an idle fleet. */
const MAX_LOOKUPS = { perRequest: 5, idle: 200 };

/** A Redis whose outage the benchmark starts and ends. */
interface Store extends AsyncDisposable {
  /** The section `redis` of the configuration. */
  readonly config: object;
  /** Returns whether the outage affects the counters of an API key. */
  isAffected(key: string): boolean;
  fail(): Promise<void>;
  /** Resolves with the server that has the affected counters from now on. */
  recover(): Promise<Redis>;
}

/** The sum of each metric from the start of the processes until `at`. */
interface Sample {
  readonly at: number;
  readonly fallbacks: number;
  readonly lookups: number;
  readonly cpuSeconds: number;
  readonly requests: number;
}

interface LiveAnswer extends Pick<TimedAnswer, 'status' | 'ms'> {
  readonly client: 'honest' | `flood-${LimitName}`;
  readonly sentAt: number;
}

/** The replica takes over only on command, so that the outage lasts until all keys have units. */
async function startCluster(): Promise<Store> {
  const args = ['--cluster-replica-no-failover', 'yes'];
  const cluster = await startRedisCluster({ nodeTimeoutMs: 5_000, args });
  const [primary, , , replica] = cluster.nodes;
  assert(primary !== undefined && replica !== undefined, 'the first primary has a replica');
  const lastSlot = Math.floor(16_384 / 3);
  return {
    config: { cluster: cluster.nodes.map(({ url }) => url) },
    isAffected: (key) => hashSlot(hashText(key)) <= lastSlot,
    fail: () => primary.kill9(),
    async recover() {
      await replica.cli('CLUSTER', 'FAILOVER', 'TAKEOVER');
      return replica;
    },
    [Symbol.asyncDispose]: () => cluster.stop(),
  };
}

async function startSingleRedis(): Promise<Store> {
  const redis = await startRedis();
  return {
    config: { url: redis.url },
    isAffected: () => true,
    fail: () => redis.kill9(),
    async recover() {
      await redis.restart();
      return redis;
    },
    [Symbol.asyncDispose]: () => redis.stop(),
  };
}

const STORES = { cluster: startCluster, single: startSingleRedis };

function startInstance(checkout: string, store: Store): Promise<Gateway> {
  const limits = Object.entries(WINDOW_MS);
  return startAsChildProcess({
    env: { NODE_ENV: 'production' },
    program: [process.execPath, join(checkout, 'bin/sluice.cjs')],
    config: {
      log: { level: 'warn', access: 'off' },
      redis: store.config,
      routes: limits.map(([name]) => ({
        match: { path: `/${name}` },
        respond: { status: 200 },
        limits: [name],
      })),
      limits: Object.fromEntries(
        limits.map(([name, ms]) => [name, { key: 'header:x-api-key', rate: `${LIMIT}/${ms}ms` }]),
      ),
    },
  });
}

/** The clients of one measurement. All of their keys are affected by the outage. */
class Clients implements AsyncDisposable {
  /** The answers to the live traffic so far. */
  readonly answers: LiveAnswer[] = [];
  readonly #agent = new Agent();
  readonly #gateways: readonly Gateway[];
  readonly #store: Store;
  readonly #light: readonly string[];
  readonly #busy: readonly string[];

  constructor(gateways: readonly Gateway[], store: Store, counters: number) {
    this.#gateways = gateways;
    this.#store = store;
    this.#busy = this.#keys('busy', Math.ceil(counters * BUSY.fraction));
    this.#light = this.#keys('light', counters - this.#busy.length);
  }

  /** Sends one request for each light key, and these for each busy key through all instances. */
  async useAllKeys(busyRequests: number): Promise<void> {
    const busyRounds = Array.from({ length: busyRequests }, (_, round) =>
      this.#busy.map((key) => ({ key, position: round })),
    );
    const light = this.#light.map((key, position) => ({ key, position }));
    const requests = [...light, ...busyRounds.flat()].values();
    const sendAll = async (): Promise<void> => {
      for (const { key, position } of requests) await this.#ask(position, key, 'hourly');
    };
    await Promise.all(Array.from({ length: PARALLEL_REQUESTS }, sendAll));
  }

  /** Sends the live traffic until `signal` aborts. Resolves when all requests have an answer. */
  async sendLiveTraffic(signal: AbortSignal): Promise<void> {
    const send = async (
      client: LiveAnswer['client'],
      limit: LimitName,
      keys: readonly string[],
      perSecond: number,
    ): Promise<void> => {
      const startedAt = performance.now();
      const answered: Promise<unknown>[] = [];
      for (let sent = 0; !signal.aborted; sent++) {
        const key = keys[sent % keys.length] ?? assert.fail('a client has a key');
        const sentAt = performance.now();
        const answer = this.#ask(sent, key, limit);
        answered.push(
          answer.then(({ status, ms }) => this.answers.push({ client, sentAt, status, ms })),
        );
        await sleep(Math.max(0, startedAt + ((sent + 1) * 1_000) / perSecond - performance.now()));
      }
      await Promise.all(answered);
    };
    const honest = this.#keys('honest', HONEST_CLIENTS);
    const unverified = this.#light.filter((_, index) => index % VERIFIED_EVERY !== 0);
    await Promise.all([
      send('flood-hourly', 'hourly', this.#keys('flood', 1), PER_SECOND.flood),
      send('flood-short', 'short', this.#keys('flood', 1), PER_SECOND.flood),
      send('honest', 'short', honest, HONEST_CLIENTS * PER_SECOND.honestClient),
      // The last keys are among the last to be delivered, so most requests precede their delivery.
      send('honest', 'hourly', unverified.reverse(), PER_SECOND.lightKeys),
    ]);
  }

  /** Asks another instance about some light keys, and describes how many have a wrong count. */
  async verifyCounts(): Promise<string> {
    // One request came before the outage, one during the outage, and the third one asks.
    const expected = `;a=${LIMIT - 3};`;
    const verified = [...this.#light.entries()].filter(([index]) => index % VERIFIED_EVERY === 0);
    let wrong = 0;
    for (const [index, key] of verified) {
      const { headers } = await this.#ask(index + 1, key, 'hourly');
      if (!String(headers['ratelimit']).includes(expected)) wrong += 1;
    }
    return `${wrong} of ${verified.length}`;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#agent.close();
  }

  #ask(position: number, key: string, limit: LimitName): Promise<TimedAnswer> {
    const gateway = this.#gateways[position % INSTANCES] ?? assert.fail('an instance is missing');
    return ask(this.#agent, gateway.url, key, `/${limit}`);
  }

  #keys(prefix: string, count: number): string[] {
    const keys: string[] = [];
    for (let number = 0; keys.length < count; number++) {
      if (this.#store.isAffected(`${prefix}-${number}`)) keys.push(`${prefix}-${number}`);
    }
    return keys;
  }
}

async function takeSample(
  redis: Client,
  gateways: readonly Gateway[],
  clients: Clients,
): Promise<Sample> {
  const [info, ...fallbacks] = await Promise.all([
    redis.info(),
    ...gateways.map(({ adminUrl }) => metric(adminUrl, /^sluice_fallback_decisions_total/)),
  ]);
  const field = (name: string): number => Number(new RegExp(`^${name}:(.+)`, 'm').exec(info)?.[1]);
  return {
    at: performance.now(),
    fallbacks: fallbacks.reduce((sum, count) => sum + count),
    lookups: field('keyspace_hits') + field('keyspace_misses'),
    cpuSeconds: field('used_cpu_user') + field('used_cpu_sys'),
    requests: clients.answers.length,
  };
}

/**
 * Takes samples until a whole short window has passed without a fallback or a delivery. No metric
 * counts deliveries, so they show as more lookups in Redis than the live traffic explains.
 */
async function watchRecovery(sample: () => Promise<Sample>) {
  const first = await sample();
  let previous = first;
  let lastFallback = first;
  let lastDelivery = first;
  while (previous.at < Math.max(lastFallback.at, lastDelivery.at) + WINDOW_MS.short) {
    await sleep(SAMPLE_MS);
    const next = await sample();
    const requests = next.requests - previous.requests;
    const liveLookups = MAX_LOOKUPS.idle + requests * MAX_LOOKUPS.perRequest;
    if (next.lookups - previous.lookups > liveLookups) lastDelivery = next;
    if (next.fallbacks > previous.fallbacks) lastFallback = next;
    previous = next;
  }
  return { first, lastFallback, lastDelivery };
}

/** Resolves with the longest time of a PING in ms, when `signal` aborts. */
async function longestPing(redis: Client, signal: AbortSignal): Promise<number> {
  let longestMs = 0;
  while (!signal.aborted) {
    const sentAt = performance.now();
    await redis.ping();
    longestMs = Math.max(longestMs, performance.now() - sentAt);
    await sleep(PING_MS);
  }
  return longestMs;
}

async function longestScriptMs(redis: Client): Promise<number> {
  type SlowCall = [id: number, at: number, microseconds: number, command: string[]];
  const calls = (await redis.slowlog('GET', -1)) as SlowCall[];
  const scripts = calls.filter(([, , , [name = '']]) => /^eval/i.test(name));
  return Math.max(0, ...scripts.map(([, , microseconds]) => microseconds / 1_000));
}

/** Returns the most requests that the flood of a limit was allowed within one window. */
function mostInWindow(answers: readonly LiveAnswer[], limit: LimitName): number {
  const allowed = answers.filter((each) => each.client === `flood-${limit}` && each.status === 200);
  // A request counts only if it was certainly decided within the window.
  const countFrom = (start: number): number =>
    allowed.filter(({ sentAt, ms }) => sentAt >= start && sentAt + ms < start + WINDOW_MS[limit])
      .length;
  return Math.max(0, ...allowed.map(({ sentAt }) => countFrom(sentAt)));
}

function progress(step: string): void {
  process.stderr.write(`${Math.round(process.uptime())} s: ${step}\n`);
}

/** Plays one outage, and returns the cells of its column by the titles of the rows. */
async function measure(store: Store, checkout: string, counters: number) {
  await using stack = new AsyncDisposableStack();
  const gateways = await Promise.all(
    Array.from({ length: INSTANCES }, async () => stack.use(await startInstance(checkout, store))),
  );
  for (const { adminUrl } of gateways) {
    await eventually(
      'the instance knows the size of the fleet',
      async () => (await metric(adminUrl, /^sluice_live_instances/)) === INSTANCES,
    );
  }
  const clients = stack.use(new Clients(gateways, store, counters));
  progress('requests before the outage');
  await clients.useAllKeys(INSTANCES);
  progress('requests during the outage');
  await store.fail();
  await clients.useAllKeys(BUSY.requests);

  progress('live traffic and recovery');
  const end = new AbortController();
  stack.defer(() => end.abort());
  const traffic = clients.sendLiveTraffic(end.signal);
  await sleep(LEAD_MS);
  const redis = new Client((await store.recover()).url);
  const returnedAt = performance.now();
  stack.defer(() => redis.disconnect());
  await redis.config('SET', 'slowlog-log-slower-than', 500, 'slowlog-max-len', 50_000);
  await redis.slowlog('RESET');

  const ping = longestPing(redis, end.signal);
  const { first, lastFallback, lastDelivery } = await watchRecovery(() =>
    takeSample(redis, gateways, clients),
  );
  end.abort();
  await traffic;

  const answers = clients.answers.filter(({ sentAt }) => sentAt >= returnedAt);
  const honest = answers.filter(({ client }) => client === 'honest');
  const denied = honest.filter(({ status }) => status !== 200);
  const secondsUntil = ({ at }: Sample): string => `${((at - returnedAt) / 1_000).toFixed(1)} s`;
  return {
    'until the last fallback': secondsUntil(lastFallback),
    'until the last delivery': secondsUntil(lastDelivery),
    'CPU time of Redis': `${(lastDelivery.cpuSeconds - first.cpuSeconds).toFixed(1)} s`,
    'longest script call': `${Math.ceil(await longestScriptMs(redis))} ms`,
    'longest `PING`': `${Math.ceil(await ping)} ms`,
    'longest request': `${Math.ceil(Math.max(...answers.map(({ ms }) => ms)))} ms`,
    'flood at `100/10s`: most in a window': mostInWindow(clients.answers, 'short'),
    'flood at `100/1h`: allowed': mostInWindow(clients.answers, 'hourly'),
    'honest requests that failed': `${denied.length} of ${honest.length}`,
    'wrong counts afterwards': await clients.verifyCounts(),
  };
}

const options = new Command('npm run bench -- recovery')
  .description('Measures a recovery of Redis with many counters.')
  .option('--counters <number>', 'counters with units of the outage', wholeNumberFrom(1_000), 1e5)
  .option('--only <word>', `one of ${Object.keys(STORES).join(' and ')}`, '')
  .option('--before <folder>', 'also measure another checkout')
  .parse()
  .opts<{ counters: number; only: string; before?: string }>();
const checkouts = options.before === undefined ? [ROOT] : [resolve(options.before), ROOT];

const head = [''];
const rows = new Map<string, readonly (string | number)[]>();
for (const [name, startStore] of Object.entries(STORES)) {
  if (!name.includes(options.only)) continue;
  for (const checkout of checkouts) {
    head.push(`${name}, ${describeCommit(checkout)}`);
    progress(`${head.at(-1)}`);
    await using store = await startStore();
    for (const [title, cell] of Object.entries(await measure(store, checkout, options.counters))) {
      rows.set(title, [...(rows.get(title) ?? [title]), cell]);
    }
  }
}
const lines = [head, head.map((title) => (title === '' ? '---' : '---:')), ...rows.values()];
for (const cells of lines) process.stdout.write(`| ${cells.join(' | ')} |\n`);
process.stdout.write(`\n${describeMachine()}\n`);
