/**
 * Sends the requests of the shop's clients in rounds, to each instance in turn, and counts the
 * responses. Customers browse all the time. The greedy client sends one wave per round.
 *
 * A wave starts with an unused quota and lasts for one window. Its allowed requests therefore add
 * up to the limit, if the instances share their counts correctly.
 */
import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Agent, request } from 'undici';
import { reasonOf } from '../../src/core/errors.ts';
import type { Latency } from './decision-times.ts';
import type { ShopLimit } from './shop.ts';
import { CLIENT_HEADER, CUSTOMERS, GREEDY_CLIENT, WINDOW_SECONDS } from './shop.ts';
import type { Stack } from './stack.ts';

export const ROUND_SECONDS = 5;

const WINDOW_MS = WINDOW_SECONDS * 1_000;
/** The rest of the window is left for the last responses. */
const WAVE_MS = 0.8 * WINDOW_MS;
/** A request counts for one bucket longer than the window: up to 9%, with `mesh` and `gossip`. */
const QUOTA_RETURNS_AFTER_MS = 1.1 * WINDOW_MS;
/** Each customer uses about a tenth of every limit. */
const CUSTOMER_REQUESTS_PER_PATH = 15;
const RESPONSE_TIMEOUT_MS = 10_000;

/** What the greedy client sends in one round. */
export interface Wave {
  readonly limits: readonly ShopLimit[];
  readonly requestsPerLimit: number;
}

export const NO_WAVE: Wave = { limits: [], requestsPerLimit: 0 };

/** The outcome of one request of the demo. */
export interface Reply {
  /** Index of the instance that got the request. */
  readonly instance: number;
  readonly outcome: 'allowed' | 'throttled' | 'blocked' | 'failed';
  /** Why the request failed. */
  readonly cause?: string;
  /** In milliseconds of `performance.now()`. */
  readonly receivedAt: number;
}

/** What one limit has allowed the greedy client in one round. */
export interface LimitResult {
  readonly limit: ShopLimit;
  /** For each instance, the requests of the greedy client that it allowed within one window. */
  readonly allowed: readonly number[];
  /** Allowed requests whose responses arrived after that window. */
  readonly lateCount: number;
  readonly latency: Latency | undefined;
}

/** The results of one round of traffic. */
export interface Round {
  readonly limits: readonly LimitResult[];
  readonly greedyReplies: readonly Reply[];
  readonly customerReplies: readonly Reply[];
}

/** Returns the wave that sends `perSecond` requests per second, on average over a round. */
export function waveAgainst(limits: readonly ShopLimit[], perSecond: number): Wave {
  return { limits, requestsPerLimit: Math.ceil((perSecond * ROUND_SECONDS) / limits.length) };
}

/** Sends the requests of the demo's clients to the instances. */
export class Traffic implements AsyncDisposable {
  readonly #stack: Stack;
  readonly #stop: AbortSignal;
  readonly #agent = new Agent({ connections: 64, headersTimeout: RESPONSE_TIMEOUT_MS });

  constructor(stack: Stack, stop: AbortSignal) {
    this.#stack = stack;
    this.#stop = stop;
    // Every client and path waits on this signal.
    setMaxListeners(Number.POSITIVE_INFINITY, stop);
  }

  /** Plays one round after another. Rejects when the traffic is stopped. */
  async playForever(wave: Wave): Promise<never> {
    for (;;) await this.playRound(wave);
  }

  /** Plays one round of at least `ROUND_SECONDS`. Rejects when the traffic is stopped. */
  async playRound(wave: Wave): Promise<Round> {
    const { decisionTimes } = this.#stack;
    decisionTimes.clear();

    const attacking = wave.limits.map(async (limit, index) => {
      // Requests that leave at the same moment would wait for each other.
      await this.#sleep((index / wave.limits.length) * (WAVE_MS / wave.requestsPerLimit));
      return this.#attack(limit, wave.requestsPerLimit);
    });
    const [customerReplies, attacks] = await Promise.all([this.#browse(), Promise.all(attacking)]);
    this.#stop.throwIfAborted();

    return {
      limits: attacks.map(({ limit, allowed, lateCount }) => {
        return { limit, allowed, lateCount, latency: decisionTimes.latencyOf(limit.name) };
      }),
      greedyReplies: attacks.flatMap(({ replies }) => replies),
      customerReplies,
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#agent.destroy();
  }

  async #browse(): Promise<Reply[]> {
    const paths = ['/', ...this.#stack.limits.map(({ name }) => `/${name}`)];
    const visits = CUSTOMERS.flatMap((customer) => paths.map((path) => ({ customer, path })));
    const roundMs = ROUND_SECONDS * 1_000;
    const intervalMs = roundMs / CUSTOMER_REQUESTS_PER_PATH;

    const replies = visits.map(async ({ customer, path }, index) => {
      // Customers do not click at the same moment.
      await this.#sleep((index / visits.length) * intervalMs);
      return this.#sendEvenly(customer, path, CUSTOMER_REQUESTS_PER_PATH, roundMs);
    });
    return (await Promise.all(replies)).flat();
  }

  /** Sends a wave against one limit, and waits until the greedy client has its quota again. */
  async #attack(limit: ShopLimit, count: number) {
    const windowEnd = performance.now() + WINDOW_MS;
    const replies = await this.#sendEvenly(GREEDY_CLIENT, `/${limit.name}`, count, WAVE_MS);
    const allowedReplies = replies.filter(({ outcome }) => outcome === 'allowed');

    // A late response may belong to the next window.
    const inWindow = allowedReplies.filter(({ receivedAt }) => receivedAt < windowEnd);
    const allowed = this.#stack.instances.map((_, index) => {
      return inWindow.filter(({ instance }) => instance === index).length;
    });

    const lastAllowedAt = Math.max(0, ...allowedReplies.map(({ receivedAt }) => receivedAt));
    await this.#sleep(lastAllowedAt + QUOTA_RETURNS_AFTER_MS - performance.now());
    return { limit, allowed, lateCount: allowedReplies.length - inWindow.length, replies };
  }

  async #sendEvenly(client: string, path: string, count: number, durationMs: number) {
    const start = performance.now();
    const replies: Promise<Reply>[] = [];
    for (let sent = 0; sent < count; sent++) {
      await this.#sleep(start + (sent / count) * durationMs - performance.now());
      replies.push(this.#send(client, path, sent % this.#stack.instances.length));
    }
    return Promise.all(replies);
  }

  async #send(client: string, path: string, instance: number): Promise<Reply> {
    const url = `${this.#stack.instances[instance]?.url}${path}`;
    const reply = (outcome: Reply['outcome']): Reply => {
      return { instance, outcome, receivedAt: performance.now() };
    };

    try {
      const headers = { [CLIENT_HEADER]: client };
      const { statusCode, body } = await request(url, { dispatcher: this.#agent, headers });
      await body.dump();

      if (statusCode === 200) return reply('allowed');
      if (statusCode === 429) return reply('throttled');
      if (statusCode === 403) return reply('blocked');
      return { ...reply('failed'), cause: `status ${statusCode} from ${url}` };
    } catch (error) {
      return { ...reply('failed'), cause: reasonOf(error) };
    }
  }

  async #sleep(ms: number): Promise<void> {
    if (ms > 0) await sleep(ms, undefined, { signal: this.#stop });
  }
}
