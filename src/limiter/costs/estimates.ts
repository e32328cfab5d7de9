import { BoundedCache } from '../../core/bounded-cache.ts';

/** How many keys are remembered, and how many responses of each. */
const MAX_KEYS = 2_000;
const RECENT = 100;
/** Until responses arrive, the capacity of a limit is assumed to suffice for this many. */
const ASSUMED_RESPONSES = 20;
/** The responses of other keys raise an estimate to at most the capacity divided by this number. */
const OTHER_KEYS_DIVISOR = 200;
/** A stream in progress is expected to cost at least this multiple of its units so far. */
const STREAM_GROWTH = 1.5;
/** The learned units per byte stay above the initial value divided by this number. */
const MAX_PADDING = 2;
/** Each stream closes the gap to its own units per byte by one part in this many. */
const SMOOTHING = 8;

/** Learns from recent responses of a limit how much a response will have cost in the end. */
export class Estimates {
  readonly #capacity: number;
  readonly #share: number;
  readonly #all: Recent;
  readonly #unitsPerByte: number;
  readonly #keys = new BoundedCache<string, Recent>(MAX_KEYS);
  /** By key. */
  readonly #held = new Map<string, number>();

  /**
   * @param unitsPerByte of streams, until one reports its units
   * @param capacity units of the limit
   * @param share of the responses that cost at most what is expected. If it is low, many long
   *   responses at once exceed the limit; if it is high, requests are denied while units are left
   */
  constructor(unitsPerByte: number, capacity: number, share: number) {
    this.#capacity = capacity;
    this.#share = share;
    this.#unitsPerByte = unitsPerByte;
    this.#all = { units: [capacity / ASSUMED_RESPONSES], next: 1, unitsPerByte };
  }

  /**
   * Adds to the units that requests in progress have reserved.
   * @returns their sum
   */
  hold(key: string, units: number): number {
    const sum = (this.#held.get(key) ?? 0) + units;
    if (sum > 0) this.#held.set(key, sum);
    else this.#held.delete(key);
    return sum;
  }

  /**
   * Records the units of a complete response.
   *
   * @param streamedBytes is the size of the response, or `undefined` if it was not streamed
   */
  learn(key: string, units: number, streamedBytes: number | undefined): void {
    const recent = this.#keys.get(key) ?? {
      ...this.#all,
      units: [this.#expect(this.#all, 0)],
      next: 1,
    };
    this.#keys.set(key, recent);
    // Clients can make their streams longer, for example with `logprobs`.
    const unitsPerByte =
      streamedBytes && Math.max(units / streamedBytes, this.#unitsPerByte / MAX_PADDING);
    for (const each of [recent, this.#all]) {
      each.units[each.next] = units;
      each.next = (each.next + 1) % RECENT;
      // Hidden tokens, such as those of reasoning, have no bytes.
      if (unitsPerByte)
        each.unitsPerByte +=
          Math.min(unitsPerByte - each.unitsPerByte, each.unitsPerByte) / SMOOTHING;
    }
  }

  /**
   * @param streamed bytes so far; 0 before the response
   * @param most units that the request allows
   */
  predict(key: string, streamed: number, most = Number.POSITIVE_INFINITY): number {
    const soFar = this.soFar(key, streamed);
    const own = this.#expect(this.#keys.get(key) ?? this.#all, soFar);
    // After many short responses, a client could request many long ones at once. So those of others
    // count, too.
    const others = Math.min(this.#expect(this.#all, soFar), this.#capacity / OTHER_KEYS_DIVISOR);
    return Math.min(most, Math.max(own, others, soFar * STREAM_GROWTH));
  }

  /** The units of a response that was cut short. */
  soFar(key: string, streamed: number): number {
    return streamed * (this.#keys.get(key) ?? this.#all).unitsPerByte;
  }

  #expect({ units }: Recent, soFar: number): number {
    const longer = Float64Array.from(units.filter((each) => each > soFar)).sort();
    return longer[Math.floor(longer.length * this.#share)] ?? 0;
  }
}

/** Recent responses. The first one is invented, so a few responses do not change much. */
interface Recent {
  readonly units: number[];
  /** Where the next one replaces the oldest. */
  next: number;
  unitsPerByte: number;
}
