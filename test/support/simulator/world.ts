/** What all simulated processes share: virtual time, network delays and the Redis nodes. */
import { setFlagsFromString } from 'node:v8';
import type { Random } from '../../../src/base/random.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { RedisNode } from './redis-node.ts';

setFlagsFromString('--allow-natives-syntax');
/** Runs the callbacks of all settled promises. Works only outside of such callbacks. */
const runMicrotasks = new Function('%PerformMicrotaskCheckpoint()') as () => void;
const MAX_STEPS_AT_ONCE = 100_000;

/** One-way delays between instances and Redis. */
export interface Delays {
  readonly minMs: number;
  readonly maxMs: number;
  /** The part of the packets that take up to `slowMs` longer. */
  readonly slowShare: number;
  readonly slowMs: number;
}

/** The Redis nodes, the network and the randomness of a simulated world. */
export interface WorldOptions {
  readonly seed: number;
  readonly nodes: number;
  /** Whether the nodes write an append-only file. Default: false. */
  readonly hasAof?: boolean;
  readonly delays: Delays;
  /** See `History.serviceTimeScale`. */
  readonly serviceTimeScale?: number;
  /** The Unix time, in milliseconds, at which the world begins. */
  readonly epoch?: number;
  /** Receives what happens, for the trace of a history. */
  readonly trace?: ((line: string) => void) | undefined;
}

/** Virtual time, the network, and the nodes of Redis. All that happens follows from the options. */
export class World {
  readonly clock: VirtualClock;
  readonly nodes: readonly RedisNode[];
  /** Bugs that were noticed: logged errors, failed scripts and similar. */
  readonly problems = new Set<string>();
  /** All packets take up to this much longer. */
  extraDelayMs = 0;
  readonly seed: number;
  readonly serviceTimeScale: number;
  readonly #options: WorldOptions;
  readonly #random: Random;

  constructor(options: WorldOptions) {
    this.clock = new VirtualClock(options.epoch);
    this.seed = options.seed;
    this.serviceTimeScale = options.serviceTimeScale ?? 0;
    this.#options = options;
    this.#random = seededRandom(options.seed);
    this.nodes = Array.from(
      { length: options.nodes },
      (_, i) => new RedisNode(this.clock, `redis-${i}`, options),
    );
  }

  get isTraced(): boolean {
    return this.#options.trace !== undefined;
  }
  trace(line: string): void {
    this.#options.trace?.(`${this.clock.monotonic().toFixed(1).padStart(8)} ${line}`);
  }

  /** Draws the delay of a packet. */
  delay(): number {
    const { minMs, maxMs, slowShare, slowMs } = this.#options.delays;
    const random = this.#random;
    const isSlow = random.next() < slowShare;
    return (
      minMs +
      random.next() * (maxMs - minMs) +
      (isSlow ? random.next() * slowMs : 0) +
      random.next() * this.extraDelayMs
    );
  }

  /**
   * Lets time pass until `until` (monotonic), or until `isDone`. Call it only outside of promise
   * callbacks.
   */
  run(until: number, isDone: () => boolean = () => false): void {
    let at = -1;
    let steps = 0;
    runMicrotasks();
    while (!isDone() && this.clock.step(until)) {
      runMicrotasks();
      steps = this.clock.monotonic() > at ? 0 : steps + 1;
      at = this.clock.monotonic();
      // Rounding can schedule a timer again for the same time, forever.
      if (steps > MAX_STEPS_AT_ONCE) throw new Error(`time stands still at ${at} ms`);
    }
  }
}
