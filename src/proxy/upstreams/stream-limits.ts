/**
 * Bounds the WebSockets and event streams of a gateway. A stream is never idle, so it cannot be
 * closed to make room for another connection. Without a bound, streams would fill the listener and
 * use up the open files, and ordinary requests would fail.
 */
import assert from 'node:assert/strict';
import type { ServerConfig } from '../../config/config.ts';
import type { StreamRefusal } from '../../http/upstream-client.ts';

/** By default, streams leave a quarter of the client connections to ordinary requests. */
const SHARE_OF_CONNECTIONS = 3 / 4;
/**
 * By default, a client gets another stream while it has less than this share of the free ones.
 * One client, such as an office behind NAT, can then have a fifth of all streams. This only delays
 * exhaustion: clients that come one after another each take a fifth of the free streams, so 27
 * take all of 1,000. With a fixed quota of a fifth, five clients would take all.
 */
const CLIENT_SHARE_OF_FREE = 1 / 4;

type StreamSettings = Pick<ServerConfig, 'maxConnections' | 'maxStreams' | 'maxStreamsPerClient'>;

/** Counts the streams to all upstreams, in total and for each client. It outlives reloads. */
export class StreamLimits {
  readonly #max: number;
  readonly #maxPerClient: number | undefined;
  readonly #countByClient = new Map<string, number>();
  #count = 0;

  constructor(settings: StreamSettings) {
    const byConnections = Math.ceil(settings.maxConnections * SHARE_OF_CONNECTIONS);
    this.#max = settings.maxStreams ?? byConnections;
    this.#maxPerClient = settings.maxStreamsPerClient;
  }

  /** Counts a new stream of a client. At a limit, it counts nothing and returns the reason. */
  add(client: string): StreamRefusal | undefined {
    const ofClient = this.#countByClient.get(client) ?? 0;
    const code = this.#reachedLimit(ofClient);
    if (code !== undefined) {
      const cause =
        `${this.#count} of ${this.#max} WebSockets and event streams are open, ` +
        `${ofClient} of them by this client`;
      return { cause, code };
    }

    this.#count++;
    this.#countByClient.set(client, ofClient + 1);
    return undefined;
  }

  /** Stops counting a stream that has ended. */
  remove(client: string): void {
    const ofClient = this.#countByClient.get(client);
    assert(ofClient !== undefined, 'an open stream is counted for its client');
    this.#count--;
    if (ofClient === 1) this.#countByClient.delete(client);
    else this.#countByClient.set(client, ofClient - 1);
  }

  #reachedLimit(ofClient: number): StreamRefusal['code'] | undefined {
    const free = this.#max - this.#count;
    if (free <= 0) return 'stream_limit';

    const hasRoom =
      this.#maxPerClient === undefined
        ? ofClient < free * CLIENT_SHARE_OF_FREE
        : ofClient < this.#maxPerClient;
    return hasRoom ? undefined : 'client_stream_limit';
  }
}
