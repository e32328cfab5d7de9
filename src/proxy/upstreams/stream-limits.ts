/**
 * Bounds the WebSockets and event streams of a gateway. A stream is never idle, so without a
 * bound, the streams of many small clients would fill the listener and use up the open files, and
 * ordinary requests would fail.
 */
import assert from 'node:assert/strict';
import type { ServerConfig } from '../../config/config.ts';
import type { OpenStream, StreamRefusal } from '../../http/upstream-client.ts';
import { ClientHoldings, SAFE_PER_CLIENT } from '../../overload/client-holdings.ts';

/** By default, streams leave a quarter of the client connections to ordinary requests. */
const SHARE_OF_CONNECTIONS = 3 / 4;
/**
 * By default, a client gets another stream while it has less than this share of the free ones.
 * One client, such as an office behind NAT, can then have a fifth of all streams. With a fixed
 * quota of a fifth, five clients would take all. With this rule, 27 clients that come one after
 * another take all of 1,000, and the largest of them then has to make room for others.
 */
const CLIENT_SHARE_OF_FREE = 1 / 4;

type StreamSettings = Pick<ServerConfig, 'maxConnections' | 'maxStreams' | 'maxStreamsPerClient'>;

/** Counts the streams to all upstreams, in total and for each client. It outlives reloads. */
export class StreamLimits {
  readonly #max: number;
  readonly #maxPerClient: number | undefined;
  readonly #onEvicted: ((client: string) => void) | undefined;
  /** The open streams, each with its client. */
  readonly #clients = new Map<OpenStream, string>();
  readonly #countByClient = new Map<string, number>();
  /** The streams that can be ended to make room. */
  readonly #evictable = new ClientHoldings<OpenStream>();

  /** @param onEvicted is called for each stream that a client loses to another client */
  constructor(settings: StreamSettings, onEvicted?: (client: string) => void) {
    const byConnections = Math.ceil(settings.maxConnections * SHARE_OF_CONNECTIONS);
    this.#max = settings.maxStreams ?? byConnections;
    this.#maxPerClient = settings.maxStreamsPerClient;
    this.#onEvicted = onEvicted;
  }

  /**
   * Counts a new stream of a client. If all streams are in use, it may end a stream of the largest
   * client. If there is no room, it counts nothing and returns the reason.
   */
  add(client: string, stream: OpenStream): StreamRefusal | undefined {
    const ofClient = this.#countByClient.get(client) ?? 0;
    const code = this.#reachedLimit(ofClient);
    if (code !== undefined && !this.#makeRoom(ofClient, stream)) {
      const cause =
        `${this.#clients.size} of ${this.#max} WebSockets and event streams are open, ` +
        `${ofClient} of them by this client`;
      return { cause, code };
    }

    this.#clients.set(stream, client);
    this.#countByClient.set(client, (this.#countByClient.get(client) ?? 0) + 1);
    if (stream.kind === 'client') this.#evictable.add(client, stream);
    return undefined;
  }

  /** Stops counting a stream that has ended. It does nothing if the stream was evicted. */
  remove(stream: OpenStream): void {
    const client = this.#clients.get(stream);
    if (client === undefined) return;

    const ofClient = this.#countByClient.get(client);
    assert(ofClient !== undefined, 'an open stream is counted for its client');
    this.#clients.delete(stream);
    if (ofClient === 1) this.#countByClient.delete(client);
    else this.#countByClient.set(client, ofClient - 1);
    if (stream.kind === 'client') this.#evictable.delete(client, stream);
  }

  #reachedLimit(ofClient: number): StreamRefusal['code'] | undefined {
    const free = this.#max - this.#clients.size;
    if (free <= 0) return 'stream_limit';

    const hasRoom =
      this.#maxPerClient === undefined
        ? ofClient < free * CLIENT_SHARE_OF_FREE
        : ofClient < this.#maxPerClient;
    return hasRoom ? undefined : 'client_stream_limit';
  }

  /** Finds room at a limit for a client that has `ofClient` streams. Returns whether it has. */
  #makeRoom(ofClient: number, { kind }: OpenStream): boolean {
    const isAtOwnLimit = this.#maxPerClient !== undefined && ofClient >= this.#maxPerClient;
    if (isAtOwnLimit || kind === 'llm') return false;

    // Large clients could otherwise leave four streams free, of which a visitor would get only one.
    if (this.#clients.size < this.#max)
      return ofClient < SAFE_PER_CLIENT && this.#evictable.yieldsTo(ofClient);

    // Sluice does not read streams, so all of them are worth the same.
    const victim = this.#evictable.victimFor(ofClient, () => 0);
    if (victim === undefined) return false;

    const client = this.#clients.get(victim);
    assert(client !== undefined, 'a stream that can be evicted is open');
    this.remove(victim);
    victim.evict();
    this.#onEvicted?.(client);
    return true;
  }
}
