/** Long histories of one sliding window, for `brokenPromise` of exact-log.ts. */
import type {
  SlidingWindowPolicy,
  SlidingWindowState,
} from '../../../src/algorithms/sliding-window.ts';
import { slidingWindow } from '../../../src/algorithms/sliding-window.ts';
import type { Random } from '../../../src/base/random.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { Step } from './history.ts';

/** The limits at which the size of an entry or the promise changes, and some usual ones. */
const LIMITS = [1, 2, 10, 35, 36, 37, 72, 73, 100, 100, 250, 1_000, 1_000, 100_000];
/** Includes windows with buckets of 1 and 2 ms, and each size of a stored time in Redis. */
const WINDOWS_MS = [1, 2, 5, 35, 36, 71, 1_000, 60_000, 3_600_000, 86_400_000, 60 * 86_400_000];
const STEPS = 400;

/**
 * Draws a history with one policy and a clock that never goes back. The seed selects the kind of
 * client: one with random pauses, a job on a schedule, or one that reserves more than it uses.
 */
export function drawnHistory(seed: number): readonly Step[] {
  const client = new Client(seededRandom(seed));
  const behaviors = [sendAtRandom, sendAtRandom, runOnSchedule, reserveTooMuch];
  behaviors[seed % behaviors.length]?.(client);
  return client.steps;
}

interface Request {
  readonly at: number;
  cost: number;
}

/** Records steps, and runs them to know which requests were allowed and can be corrected. */
class Client {
  readonly steps: Step[] = [];
  readonly requests: Request[] = [];
  readonly random: Random;
  readonly policy: SlidingWindowPolicy;
  now: number;
  retryAfterMs = 0;
  #state: SlidingWindowState | undefined;

  constructor(random: Random) {
    this.random = random;
    const limit = this.pick(LIMITS);
    this.policy = { algorithm: 'sliding-window', limit, windowMs: this.pick(WINDOWS_MS) };
    this.now = 1_700_000_000_000 + random.below(2 * this.policy.windowMs);
  }

  get isDone(): boolean {
    return this.steps.length >= STEPS;
  }

  pick(values: readonly number[]): number {
    return values[this.random.below(values.length)] as number;
  }

  /** Draws an integer from 0 to `most`, which is rounded up. */
  upTo(most: number): number {
    return this.random.below(Math.ceil(most) + 1);
  }

  send(cost: number): Request | undefined {
    const { policy, now } = this;
    this.steps.push({ op: 'check', policy, now, cost });
    const { allowed, retryAfterMs, next } = slidingWindow.decide(policy, this.#state, cost, now);
    this.retryAfterMs = retryAfterMs;
    if (!allowed) return undefined;

    this.#state = next;
    const request = { at: now, cost };
    this.requests.push(request);
    return request;
  }

  /** Refunds or raises the charge of a request, so that it has the given cost. */
  settle(request: Request, cost: number): void {
    const { policy, now } = this;
    const more = cost - request.cost;
    request.cost = cost;
    if (more > 0) {
      this.steps.push({ op: 'force', policy, now, cost: more, chargedAt: request.at });
      this.#state = slidingWindow.decide(policy, this.#state, more, now, request.at).next;
    } else if (more < 0 && this.#state !== undefined) {
      this.steps.push({ op: 'refund', policy, now, cost: -more, chargedAt: request.at });
      this.#state = slidingWindow.refund(policy, this.#state, -more, request.at);
    }
  }
}

/** Mixes costs, corrections and pauses, many of which end just where a request expires. */
function sendAtRandom(client: Client): void {
  const { random, requests } = client;
  const { limit, windowMs } = client.policy;
  const usualCost = client.pick([1, limit / 100, limit / 36, limit / 10]);
  const usualPauseMs = windowMs / client.pick([10, 50, 200]);
  const correctionsInTen = client.pick([0, 1, 4]);
  while (!client.isDone) {
    const age = random.below(client.pick([3, 30, 200]));
    const earlier = requests.at(-1 - age);
    const kind = random.below(40);
    if (kind === 0 && earlier !== undefined) {
      client.now = Math.max(client.now, earlier.at + windowMs - random.below(2));
    } else if (kind < 10) {
      client.now += Math.max(0, client.retryAfterMs - random.below(2));
    } else if (kind < 30) {
      client.now += client.upTo(usualPauseMs);
    }

    if (earlier !== undefined && random.below(10) < correctionsInTen) {
      client.settle(earlier, client.pick([0, 1, client.upTo(2 * usualCost), earlier.cost + 1]));
    } else {
      client.send(random.below(30) === 0 ? client.upTo(limit + 1) : client.upTo(usualCost));
    }
  }
}

/** Uses most of the limit in a short run once per window, sometimes a little early or late. */
function runOnSchedule(client: Client): void {
  const { limit, windowMs } = client.policy;
  const units = Math.ceil((limit * client.pick([60, 80, 97, 100])) / 100);
  const cost = Math.ceil(units / 100);
  const pauseMs = Math.floor(windowMs / client.pick([200, 5_000, 100_000]));
  const jitterMs = client.pick([0, 0, 1, windowMs / 100]);
  for (let start = client.now; !client.isDone; start += windowMs) {
    client.now = Math.max(client.now, start + client.upTo(jitterMs));
    for (let sent = cost; sent <= units; sent += cost) {
      client.send(cost);
      client.now += pauseMs;
    }
  }
}

/** Closes each entry with a large cost, and refunds most of it later, which fills the log. */
function reserveTooMuch(client: Client): void {
  const { limit, windowMs } = client.policy;
  const pauseMs = windowMs / client.pick([70, 1_000, 10_000]);
  let previous: Request | undefined;
  while (client.steps.length < 0.8 * STEPS) {
    client.now += client.upTo(pauseMs);
    const request = client.send(Math.ceil(limit / 30));
    if (previous !== undefined) client.settle(previous, 1 + client.upTo(limit / 500));
    previous = request;
  }

  // Reads the counter while the joined entries expire, and refunds requests that have expired.
  for (const request of client.requests.filter((_, i) => i % 4 === 0)) {
    client.now = Math.max(client.now, request.at + windowMs);
    client.send(0);
    client.settle(request, 0);
  }
}
