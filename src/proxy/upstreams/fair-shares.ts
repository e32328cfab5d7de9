/**
 * Keeps one client from occupying all connections to a server. A fixed quota for each client would
 * either waste a small pool on one client, or let a few clients fill a large one.
 */
import type { Clock, Timer } from '../../core/clock.ts';
import { formatDuration } from '../../core/units.ts';
import type { ClientShare } from '../../http/pooled-call.ts';
import { PooledCall } from '../../http/pooled-call.ts';
import type {
  UpstreamCall,
  UpstreamClientOptions,
  UpstreamHandler,
  UpstreamRequest,
} from '../../http/upstream-client.ts';

/** What requests need one of: a connection, or a stream. */
export interface Slot {
  /** For the log. */
  readonly unit: 'connection' | 'stream';
  readonly perConnection: number;
}

/**
 * Distributes the slots of a server among clients by dynamic thresholds (Choudhury and Hahne,
 * 1998): a client gets another slot only while it holds no more than are free. One client can hold
 * half of them, and n clients leave 1/(n+1) of them free, so a new client does not wait for long
 * responses to others.
 */
export class FairShares {
  readonly #slot: Slot;
  readonly #options: UpstreamClientOptions;
  readonly #clock: Clock;
  readonly #start: (call: PooledCall) => void;
  /** Clients that hold slots or wait for one. */
  readonly #shares = new Map<string, ClientShare>();
  /**
   * The requests that wait for a slot, oldest first, by client. Clients take turns; the first is
   * next.
   */
  readonly #waiting = new Map<ClientShare, Map<PooledCall, Timer>>();
  #held = 0;

  /** Creates the distribution, which calls `start` for each request when it gets a slot. */
  constructor(
    slot: Slot,
    options: UpstreamClientOptions,
    clock: Clock,
    start: (call: PooledCall) => void,
  ) {
    this.#slot = slot;
    this.#options = options;
    this.#clock = clock;
    this.#start = start;
  }

  /** Starts the request as soon as its client may have a slot. */
  dispatch(request: UpstreamRequest, handler: UpstreamHandler, client: string): UpstreamCall {
    let share = this.#shares.get(client);
    if (share === undefined) {
      share = { client, held: 0 };
      this.#shares.set(client, share);
    }
    const call = new PooledCall(request, handler, share, this.#forget);
    const waiting = this.#waiting.get(share);
    if (waiting === undefined && this.#mayHold(share)) this.#hold(call);
    else {
      const timer = this.#clock.after(this.#options.connectTimeoutMs, () => this.#expired(call));
      if (waiting === undefined) this.#waiting.set(share, new Map([[call, timer]]));
      else waiting.set(call, timer);
    }
    return call;
  }

  /** Frees the slot of a request that has ended. Call `serve` once the slot can be used again. */
  release(share: ClientShare): void {
    share.held--;
    this.#held--;
    this.#forgetIdle(share);
  }

  /** Starts waiting requests. */
  serve(): void {
    for (const [share, calls] of this.#waiting) {
      const [call] = calls.keys();
      if (call === undefined || !this.#mayHold(share)) continue;
      this.#remove(call);
      // This loop also reaches the clients that move to the end.
      if (this.#waiting.delete(share)) this.#waiting.set(share, calls);
      this.#hold(call);
    }
  }

  /** The number of slots of this server. All addresses of a name share `maxConnections`. */
  get slots(): number {
    return this.#slotsPerAddress(this.#options.maxConnections);
  }

  /** Whether any request waits for a slot. */
  get hasWaiting(): boolean {
    return this.#waiting.size > 0;
  }

  #slotsPerAddress(connections: number): number {
    return Math.ceil((connections * this.#slot.perConnection) / this.#options.addresses());
  }

  #mayHold(share: ClientShare): boolean {
    const free = this.slots - this.#held;
    if (free <= 0) return false;

    const { maxConnectionsPerClient } = this.#options;
    if (maxConnectionsPerClient === undefined) return share.held <= free;
    return share.held < this.#slotsPerAddress(maxConnectionsPerClient);
  }

  #hold(call: PooledCall): void {
    call.share.held++;
    this.#held++;
    this.#start(call);
  }

  /** The request does not wait any more. */
  #remove(call: PooledCall): void {
    const calls = this.#waiting.get(call.share);
    calls?.get(call)?.cancel();
    calls?.delete(call);
    if (calls?.size === 0) this.#waiting.delete(call.share);
  }

  /** A waiting request was aborted, or has waited for too long. */
  readonly #forget = (call: PooledCall): void => {
    this.#remove(call);
    this.#forgetIdle(call.share);
  };

  #forgetIdle(share: ClientShare): void {
    if (share.held === 0 && !this.#waiting.has(share)) this.#shares.delete(share.client);
  }

  #expired(call: PooledCall): void {
    this.#forget(call);
    const { slots } = this;
    const { unit } = this.#slot;
    const kind = this.#held < slots ? 'client_limit' : 'overloaded';
    const holds =
      `${this.#held} of ${slots} ${unit}s in use, ` + `${call.share.held} of them by this client`;
    const waited = formatDuration(this.#options.connectTimeoutMs);
    call.fail(kind, false, `no free ${unit} within ${waited}: ${holds}`, kind);
  }
}
