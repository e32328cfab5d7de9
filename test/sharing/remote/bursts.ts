/** Sends requests that arrive together, and keeps the allowed ones in progress. */
import type { ServerResponse } from 'node:http';
import { formatRequest, HttpConnection } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { ignoreRequestTimes } from '../../support/instances/ignore-request-times.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';

// A pause of the process must not spread a burst over several iterations of the event loop.
ignoreRequestTimes();

export interface BurstRequest {
  readonly method?: string;
  readonly path: string;
  /** The value of the header `x-key`. */
  readonly key: string;
}

export interface Outcome {
  /** 200 if the request has reached the upstream. */
  readonly status: number;
  /** The value of `Retry-After`. */
  readonly waitSeconds?: number;
}

/**
 * The clients and the upstream of a test. The upstream responds only in {@link finish}, so the
 * number of permits in use does not depend on the speed of the machine.
 */
export class Bursts implements AsyncDisposable {
  readonly #upstream: Upstream;
  /** By the header `x-id`, what the upstream calls when that request arrives. */
  readonly #onArrival: Map<string, (response: ServerResponse) => void>;
  readonly #held: ServerResponse[] = [];
  readonly #replies: Promise<unknown>[] = [];

  private constructor(
    upstream: Upstream,
    onArrival: Map<string, (response: ServerResponse) => void>,
  ) {
    this.#upstream = upstream;
    this.#onArrival = onArrival;
  }

  static async start(): Promise<Bursts> {
    const onArrival = new Map<string, (response: ServerResponse) => void>();
    const upstream = await startUpstream(({ headers }, response) => {
      onArrival.get(String(headers['x-id']))?.(response);
    });
    return new Bursts(upstream, onArrival);
  }

  /** The setting `upstreams`, with the upstream `app`. */
  get upstreams(): object {
    return { app: { servers: [this.#upstream.url] } };
  }

  /**
   * Sends all requests at once, to the instances in round-robin order. Resolves when each is
   * decided.
   */
  async send(apps: readonly RunningApp[], requests: readonly BurstRequest[]): Promise<Outcome[]> {
    const connected = await Promise.all(
      requests.map(async (request, index) => {
        const port = apps[index % apps.length]?.port ?? 0;
        return { request, port, connection: await openAccepted(port) };
      }),
    );
    return Promise.all(
      connected.map(({ request, port, connection }) => this.#sendOn(connection, port, request)),
    );
  }

  #sendOn(connection: HttpConnection, port: number, request: BurstRequest): Promise<Outcome> {
    const { method = 'GET', path, key } = request;
    const id = String(this.#onArrival.size);
    const { promise, resolve, reject } = Promise.withResolvers<Outcome>();
    this.#onArrival.set(id, (response) => {
      this.#held.push(response);
      resolve({ status: 200 });
    });

    connection.write(formatRequest({ port, method, path, headers: { 'x-key': key, 'x-id': id } }));
    const readReply = async (): Promise<void> => {
      await using open = connection;
      const reply = await open.readReply(method);
      const wait = reply.header('retry-after');
      resolve({ status: reply.status, ...(wait !== undefined && { waitSeconds: Number(wait) }) });
    };
    this.#replies.push(readReply().catch(reject));
    return promise;
  }

  /** Responds to the requests in progress, and waits until their clients have the responses. */
  async finish(status = 200, headers: Readonly<Record<string, string>> = {}): Promise<void> {
    for (const response of this.#held.splice(0)) response.writeHead(status, headers).end();
    await Promise.all(this.#replies.splice(0));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.finish();
    await this.#upstream.close();
  }
}

/**
 * Opens a connection, and waits until the instance has responded on it. Node.js accepts only one
 * connection in each iteration of its event loop, so requests on new ones do not arrive together.
 */
async function openAccepted(port: number): Promise<HttpConnection> {
  const connection = await HttpConnection.open(port);
  connection.write(formatRequest({ port, path: '/without-a-route' }));
  await connection.readReply('GET');
  return connection;
}

/** Returns `count` times the same request. */
export function times(count: number, request: BurstRequest): BurstRequest[] {
  return Array.from({ length: count }, () => request);
}

/** Returns how often each status occurs. */
export function countStatuses(outcomes: readonly Outcome[]): Record<number, number> {
  const counts: Record<number, number> = {};
  for (const { status } of outcomes) counts[status] = (counts[status] ?? 0) + 1;
  return counts;
}
