import type { Clock } from '../../core/clock.ts';
import type { Http2ConnectionOwner } from '../../http/http2/http2-client-connection.ts';
import { Http2ClientConnection } from '../../http/http2/http2-client-connection.ts';
import type { PooledCall } from '../../http/pooled-call.ts';
import type {
  UpstreamCall,
  UpstreamClient,
  UpstreamClientOptions,
  UpstreamHandler,
  UpstreamRequest,
} from '../../http/upstream-client.ts';
import type { Origin } from '../../http/upstream-socket.ts';
import { originOf } from '../../http/upstream-socket.ts';
import { ConnectionPool } from './connection-pool.ts';
import { FairShares } from './fair-shares.ts';

/** Streams per connection that a pool counts on. */
const STREAMS = 100;
/**
 * Behind the only address of a name, such as a Kubernetes service, may be several servers. Each
 * gets some of the connections.
 */
const SPREAD = 4;

/**
 * HTTP/2 connections to one address: several if it is the only one of a name. More are opened only
 * when all are full, silent, or wait for the server to read request bodies.
 */
export class Http2Pool implements UpstreamClient, Http2ConnectionOwner {
  readonly clock: Clock;
  readonly #options: UpstreamClientOptions;
  readonly #origin: Origin;
  readonly #shares: FairShares;
  #connections: Http2ClientConnection[] = [];
  /** Connections that were replaced, with requests that are still in progress. */
  #retired: Http2ClientConnection[] = [];
  #turn = 0;
  #isClosing = false;
  /** For upgrades, which HTTP/2 does not have. */
  #http1: ConnectionPool | undefined = undefined;

  constructor(options: UpstreamClientOptions, clock: Clock) {
    this.clock = clock;
    this.#options = options;
    this.#origin = originOf(options);
    const slot = { unit: 'stream', perConnection: STREAMS } as const;
    this.#shares = new FairShares(slot, options, clock, (call) => this.#start(call));
  }

  dispatch(request: UpstreamRequest, handler: UpstreamHandler, client: string): UpstreamCall {
    if (request.upgrade !== undefined) {
      this.#http1 ??= new ConnectionPool(this.#options, this.clock);
      return this.#http1.dispatch(request, handler, client);
    }
    return this.#shares.dispatch(request, handler, client);
  }

  close(): void {
    this.#isClosing = true;
    this.#http1?.close();
    for (const connection of [...this.#connections]) connection.close();
  }

  released(call: PooledCall): void {
    this.#shares.release(call.share);
    this.#shares.serve();
  }

  removed(connection: Http2ClientConnection): void {
    connection.age?.cancel();
    this.#connections = this.#connections.filter((other) => other !== connection);
  }

  #start(call: PooledCall): void {
    const { body, fresh, streaming } = call.request;
    const hasBody = body !== undefined || streaming;
    const isFree = (one: Http2ClientConnection): boolean =>
      !one.isFull && !(fresh && one.hasServed);
    const { length } = this.#connections;
    const most = Math.ceil(this.#shares.slots / STREAMS);
    let free = this.#connections.filter(isFree);
    if (length < most) free = free.filter((one) => !one.isSilent && (one.hasRoom || !hasBody));
    const { address, addresses } = this.#options;
    const least = address !== undefined && addresses() === 1 ? Math.min(most, SPREAD) : 1;
    const group = free.slice(0, least);
    const next = length < least ? undefined : group[this.#turn++ % group.length];
    const connection =
      next === undefined
        ? this.#add(this.#connect())
        : group.reduce((a, b) => (b.load < a.load ? b : a), next);
    connection.carry(call);
    if (this.#isClosing) connection.close();
  }

  #add(connection: Http2ClientConnection): Http2ClientConnection {
    this.#connections.push(connection);
    connection.age = this.clock.every(this.#options.maxAgeMs(), () => this.#replace(connection));
    return connection;
  }

  #connect(onEstablished?: () => void): Http2ClientConnection {
    return new Http2ClientConnection(this, this.#origin, onEstablished);
  }

  /**
   * Connects again, because the address may lead to other servers now. Long streams do not
   * accumulate connections.
   */
  #replace(old: Http2ClientConnection): void {
    this.#retired = this.#retired.filter(({ load }) => load > 0);
    if (old.load === 0) old.close();
    else if (this.#retired.length < this.#connections.length) {
      const connection = this.#connect(() => {
        this.#add(connection);
        this.#retired.push(old);
        old.close();
        if (this.#isClosing) connection.close();
      });
    }
  }
}
