/** The deadline of all calls to Redis that have none of their own. */
import type { Clock } from '../base/clock.ts';
import { Deadlines } from '../base/clock.ts';
import { StoreError } from '../base/errors.ts';
import { NotExecutedError } from '../base/vocabulary/store-errors.ts';
import type { LuaScript, ScriptRunner } from './lua-script.ts';

/** No request waits for these calls, so they may take several times `redis.timeout`. */
const TIMEOUTS_PER_CALL = 6;
const MIN_WAIT_MS = 1_000;

/** Returns the milliseconds after which a call of a {@link TimedRunner} fails. */
export function maxWaitMs(timeoutMs: number): number {
  return Math.max(MIN_WAIT_MS, TIMEOUTS_PER_CALL * timeoutMs);
}

/**
 * Runs the calls that need no late reply, such as those of a start, a shutdown or the admin API.
 * The connection itself waits much longer, because counters need their late replies.
 *
 * A node replies in order, so while one of its calls is overdue, further calls fail without being
 * sent. A hung node therefore delays a sequence of calls only once.
 */
export class TimedRunner implements ScriptRunner {
  readonly #connection: ScriptRunner;
  readonly #clock: Clock;
  readonly #waitMs: number;
  readonly #deadlines: Deadlines;
  /** The calls that have timed out and are still pending, with their nodes. */
  readonly #overdue = new Map<Promise<unknown>, string | undefined>();

  /** @param timeoutMs the setting `redis.timeout` */
  constructor(connection: ScriptRunner, clock: Clock, timeoutMs: number) {
    this.#connection = connection;
    this.#clock = clock;
    this.#waitMs = maxWaitMs(timeoutMs);
    this.#deadlines = new Deadlines(clock, this.#waitMs);
  }

  run(
    script: LuaScript,
    keys: readonly string[],
    args: readonly (string | number)[],
    onSent?: (node: string) => void,
  ): Promise<unknown> {
    const [firstKey = ''] = keys;
    const node = this.nodeOf(this.slotOf(firstKey));
    if (this.#overdue.values().some((hungNode) => hungNode === node)) {
      return Promise.reject(
        new NotExecutedError('SLUICE_STORE_TIMEOUT', 'no reply', { store: 'redis' }),
      );
    }

    const call = this.#connection.run(script, keys, args, onSent);
    return new Promise((resolve, reject) => {
      const onTimeout = (): void => {
        this.#overdue.set(call, node);
        reject(new StoreError('SLUICE_STORE_TIMEOUT', 'no reply', { store: 'redis' }));
      };
      const watched = this.#deadlines.add(onTimeout, this.#clock.monotonic() + this.#waitMs);
      const onEnd = (): void => {
        this.#deadlines.remove(watched);
        this.#overdue.delete(call);
      };

      call.then(onEnd, onEnd);
      call.then(resolve, reject);
    });
  }

  slotOf(key: string): number {
    return this.#connection.slotOf(key);
  }

  nodeOf(slot: number): string | undefined {
    return this.#connection.nodeOf(slot);
  }

  onReconnect(listener: (node: string) => void): void {
    this.#connection.onReconnect(listener);
  }

  together(send: () => void): void {
    this.#connection.together(send);
  }
}
