/**
 * Notices deliveries at any rate. No metric counts them, and the statistics of Redis have one total
 * for all scripts. So Redis notifies the benchmark of each write to a sample of the counters. The
 * live traffic must avoid the keys of this sample, so that only deliveries write to them.
 */
import { Redis as Client } from 'ioredis';
import { hashText } from '../../../src/request/keys/key-hash.ts';

/** One in 64 hashes starts like this. */
const WATCHED_HASHES = 'sha256=A';
/** Keyspace events for the commands on strings. */
const EVENTS = 'K$';

/** Returns whether a key belongs to the sample. */
export function isWatched(key: string): boolean {
  return hashText(key).startsWith(WATCHED_HASHES);
}

/** Counts the writes to the counters of the sample on one server. */
export class DeliveryWatch implements Disposable {
  readonly #redis: Client;
  #writes = 0;
  #lastWriteAt = performance.now();

  static async start(url: string): Promise<DeliveryWatch> {
    const redis = new Client(url);
    const watch = new DeliveryWatch(redis);
    await redis.config('SET', 'notify-keyspace-events', EVENTS);
    await redis.psubscribe(`__keyspace@0__:*${WATCHED_HASHES}*`);
    return watch;
  }

  private constructor(redis: Client) {
    this.#redis = redis;
    redis.on('pmessage', () => {
      this.#writes += 1;
      this.#lastWriteAt = performance.now();
    });
  }

  get writes(): number {
    return this.#writes;
  }

  /** The time of the last write by `performance.now`, or the start of the watch. */
  get lastWriteAt(): number {
    return this.#lastWriteAt;
  }

  [Symbol.dispose](): void {
    this.#redis.disconnect();
  }
}
