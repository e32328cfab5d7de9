/** How many keys are remembered, and how many responses of each. */
const MAX_KEYS = 2_000;
const RECENT = 100;

/** Learns from recent responses of a limit how much a response will have cost in the end. */
export class Estimates {
  readonly #capacity: number;
  readonly #share: number;
  readonly #all: Recent;
  readonly #unitsPerByte: number;
  readonly #keys = new Map<string, Recent>();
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
    this.#all = { units: [capacity / 20], next: 1, unitsPerByte };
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

  /** @param streamedBytes undefined: the response was not streamed */
  learn(key: string, units: number, streamedBytes: number | undefined): void {
    if (this.#keys.size >= MAX_KEYS && !this.#keys.has(key)) this.#keys.clear();
    const recent = this.#keys.get(key) ?? {
      ...this.#all,
      units: [this.#expect(this.#all, 0)],
      next: 1,
    };
    this.#keys.set(key, recent);
    // Clients can make their streams longer, for example with `logprobs`.
    const unitsPerByte = streamedBytes && Math.max(units / streamedBytes, this.#unitsPerByte / 2);
    for (const each of [recent, this.#all]) {
      each.units[each.next] = units;
      each.next = (each.next + 1) % RECENT;
      // Hidden tokens, such as those of reasoning, have no bytes.
      if (unitsPerByte)
        each.unitsPerByte += Math.min(unitsPerByte - each.unitsPerByte, each.unitsPerByte) / 8;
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
    const others = Math.min(this.#expect(this.#all, soFar), this.#capacity / 200);
    return Math.min(most, Math.max(own, others, soFar * 1.5));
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
