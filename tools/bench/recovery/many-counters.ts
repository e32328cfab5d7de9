/**
 * Measures a recovery with many counters. Three gateways count requests for all keys during an
 * outage of Redis, and serve live traffic while Redis returns.
 */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis as Client } from 'ioredis';
import { Agent } from 'undici';
import type { Gateway } from '../../../test/support/instances/gateway-process.ts';
import { metric } from '../../../test/support/instances/metrics.ts';
import type { TimedAnswer } from '../../../test/support/instances/redis-fleet.ts';
import { ask } from '../../../test/support/instances/redis-fleet.ts';
import { DeliveryWatch, isWatched } from './delivery-watch.ts';
import type { LimitName } from './instances.ts';
import { LIMIT, startGateway, untilFleetSize, WINDOW_MS } from './instances.ts';
import type { Measurement } from './output.ts';
import { progress, showSeconds } from './output.ts';
import type { Store } from './stores.ts';

const INSTANCES = 3;

/** A busy key nearly uses up its limit in the outage, so each instance has a full log for it. */
const BUSY = { fraction: 0.003, requests: 93 };
const PARALLEL_REQUESTS = 96;

/** The live traffic starts this long before Redis returns, so that the floods use up a limit. */
const LEAD_MS = 5_000;
const HONEST_CLIENTS = 10;
const PER_SECOND = { flood: 50, honestClient: 8, lightKeys: 200 };

const SAMPLE_MS = 100;
const PING_MS = 5;

/** The total of each figure until `at`. */
interface Sample {
  readonly at: number;
  readonly fallbacks: number;
  readonly deliveries: number;
  readonly cpuSeconds: number;
}

interface LiveAnswer extends Pick<TimedAnswer, 'status' | 'ms'> {
  readonly client: 'honest' | `flood-${LimitName}`;
  readonly sentAt: number;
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
    const isUnwatched = (key: string): boolean => !isWatched(key);
    const flood = this.#keys('flood', 1, isUnwatched);
    const honest = this.#keys('honest', HONEST_CLIENTS, isUnwatched);
    const unwatched = this.#light.filter(isUnwatched);
    await Promise.all([
      send('flood-hourly', 'hourly', flood, PER_SECOND.flood),
      send('flood-short', 'short', flood, PER_SECOND.flood),
      send('honest', 'short', honest, HONEST_CLIENTS * PER_SECOND.honestClient),
      // The last keys are among the last to be delivered, so most requests precede their delivery.
      send('honest', 'hourly', unwatched.reverse(), PER_SECOND.lightKeys),
    ]);
  }

  /** Asks another instance about the watched light keys, and describes how many counts are wrong. */
  async verifyCounts(): Promise<string> {
    // One request came before the outage, one during the outage, and the third one asks.
    const expected = `;a=${LIMIT - 3};`;
    const verified = [...this.#light.entries()].filter(([, key]) => isWatched(key));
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

  #keys(prefix: string, count: number, isSuitable = (_key: string) => true): string[] {
    const keys: string[] = [];
    for (let number = 0; keys.length < count; number++) {
      const key = `${prefix}-${number}`;
      if (this.#store.isAffected(key) && isSuitable(key)) keys.push(key);
    }
    return keys;
  }
}

/** Returns how many decisions the gateways have made without Redis since their start. */
async function countFallbacks(gateways: readonly Gateway[]): Promise<number> {
  const counts = await Promise.all(
    gateways.map(({ adminUrl }) => metric(adminUrl, /^sluice_fallback_decisions_total/)),
  );
  return counts.reduce((sum, count) => sum + count);
}

async function takeSample(
  redis: Client,
  gateways: readonly Gateway[],
  watch: DeliveryWatch,
): Promise<Sample> {
  const [info, fallbacks] = await Promise.all([redis.info(), countFallbacks(gateways)]);
  const field = (name: string): number => Number(new RegExp(`^${name}:(.+)`, 'm').exec(info)?.[1]);
  return {
    at: performance.now(),
    fallbacks,
    deliveries: watch.writes,
    cpuSeconds: field('used_cpu_user') + field('used_cpu_sys'),
  };
}

/** Takes samples until a whole short window has passed without a fallback or a delivery. */
async function watchRecovery(sample: () => Promise<Sample>) {
  const first = await sample();
  let previous = first;
  let lastFallback = first;
  let lastDelivery = first;
  while (previous.at < Math.max(lastFallback.at, lastDelivery.at) + WINDOW_MS.short) {
    await sleep(SAMPLE_MS);
    const next = await sample();
    if (next.deliveries > previous.deliveries) lastDelivery = next;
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

/** Plays one outage, in which the gateways allow requests for this many counters. */
export async function measureManyCounters(
  store: Store,
  checkout: string,
  counters: number,
): Promise<Measurement> {
  await using stack = new AsyncDisposableStack();
  const gateways = await Promise.all(
    Array.from({ length: INSTANCES }, async () =>
      stack.use(await startGateway(checkout, store.config)),
    ),
  );
  for (const gateway of gateways) await untilFleetSize(gateway, INSTANCES);
  const clients = stack.use(new Clients(gateways, store, counters));
  progress('requests before the outage');
  await clients.useAllKeys(INSTANCES);
  const fallbacksBeforeFault = await countFallbacks(gateways);
  progress('requests during the outage');
  await store.fail();
  await clients.useAllKeys(BUSY.requests);

  progress('live traffic and recovery');
  const end = new AbortController();
  stack.defer(() => end.abort());
  const traffic = clients.sendLiveTraffic(end.signal);
  await sleep(LEAD_MS);
  const { url } = await store.recover();
  const returnedAt = performance.now();
  const redis = stack.adopt(new Client(url), (client) => client.disconnect());
  const watch = stack.use(await DeliveryWatch.start(url));
  await redis.config('SET', 'slowlog-log-slower-than', 500, 'slowlog-max-len', 50_000);
  await redis.slowlog('RESET');

  const ping = longestPing(redis, end.signal);
  const { first, lastFallback, lastDelivery } = await watchRecovery(() =>
    takeSample(redis, gateways, watch),
  );
  end.abort();
  await traffic;

  const answers = clients.answers.filter(({ sentAt }) => sentAt >= returnedAt);
  const honest = answers.filter(({ client }) => client === 'honest');
  const denied = honest.filter(({ status }) => status !== 200);
  const figures = {
    'until the last fallback': showSeconds(lastFallback.at - returnedAt),
    'until the last delivery': showSeconds(lastDelivery.at - returnedAt),
    'CPU time of Redis': `${(lastDelivery.cpuSeconds - first.cpuSeconds).toFixed(1)} s`,
    'longest script call': `${Math.ceil(await longestScriptMs(redis))} ms`,
    'longest `PING`': `${Math.ceil(await ping)} ms`,
    'longest request': `${Math.ceil(Math.max(...answers.map(({ ms }) => ms)))} ms`,
    'flood at `100/10s`: most in a window': mostInWindow(clients.answers, 'short'),
    'flood at `100/1h`: allowed': mostInWindow(clients.answers, 'hourly'),
    'honest requests that failed': `${denied.length} of ${honest.length}`,
    'wrong counts afterwards': await clients.verifyCounts(),
  };
  return { figures, fallbacksBeforeFault };
}
