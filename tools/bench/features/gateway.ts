/** Starts the Sluice that a row measures, and sends it requests over HTTP/1.1. */
import { dirname, join } from 'node:path';
import type { Reply, RequestOptions } from '../../../test/support/clients/http.ts';
import { formatRequest, HttpConnection } from '../../../test/support/clients/http.ts';
import type { Gateway } from '../../../test/support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../../test/support/instances/gateway-process.ts';
import { sampleServers } from './cpu-time.ts';
import type { Context, Sampler } from './row.ts';

/** The number of operations that are in flight at the same time, unless a row needs another. */
export const CONNECTIONS = 16;

/** Starts `sluice run` on free ports. Unless `config` has `log`, it writes no access log. */
export async function startGateway(context: Context, config: object): Promise<Gateway> {
  const gateway = await startAsChildProcess({
    // Servers are idle while others are measured. V8 would then shrink their heaps, which discards
    // the compiled code of the request path, and a sample would include its compilation.
    program: [process.execPath, '--no-memory-reducer', context.main],
    cwd: context.dir,
    // The cache shortens each start, like the one that the command `sluice` has.
    env: { NODE_ENV: 'production', NODE_COMPILE_CACHE: join(dirname(context.main), 'cache') },
    config: { log: { level: 'warn', access: 'off' }, ...config },
  });
  context.cleanup.defer(() => gateway.kill9());
  return gateway;
}

/** The requests of a sample. */
export interface Load {
  /** They are sent in round-robin order. */
  readonly requests: readonly Omit<RequestOptions, 'port'>[];
  /** The status that each response must have. The default is 200. */
  readonly status?: number;
  /** Whether each response must have a `RateLimit` header, or must not. By default, both pass. */
  readonly isLimited?: boolean | undefined;
  readonly connections?: number;
  /** Other servers whose CPU time counts, such as Redis. */
  readonly otherPids?: readonly number[];
}

/** Measures a server's CPU time for one request on an open connection. */
export function sampleRequests(
  { pid, port }: Pick<Gateway, 'pid' | 'port'>,
  { requests, status = 200, isLimited, connections = CONNECTIONS, otherPids = [] }: Load,
): Sampler {
  const nextRequest = roundRobin(requests.map((request) => formatRequest({ ...request, port })));
  const send = async (connection: HttpConnection): Promise<void> => {
    connection.write(nextRequest());
    const reply = await connection.readReply();
    if (reply.status !== status || !reply.complete) {
      throw new Error(`expected ${status}, but got ${reply.status}: ${reply.text().slice(0, 300)}`);
    }
    if (isLimited !== undefined && isLimited !== hasLimit(reply)) {
      throw new Error(isLimited ? 'no limit has applied' : 'a limit has applied');
    }
  };

  return async (durationMs) => {
    await using open = new AsyncDisposableStack();
    const clients = [];
    for (let i = 0; i < connections; i++) {
      const connection = open.use(await HttpConnection.open(port));
      clients.push(() => send(connection));
    }
    return await sampleServers([pid, ...otherPids], clients)(durationMs);
  };
}

/** Whether a limit has counted the request. */
export function hasLimit(reply: Reply): boolean {
  return reply.header('ratelimit') !== undefined;
}

/** Returns a function that returns the next item, and starts again after the last item. */
export function roundRobin<Item>(items: readonly Item[]): () => Item {
  let position = 0;
  return () => {
    const item = items[position++ % items.length];
    if (item === undefined) throw new Error('a round robin needs at least one item');
    return item;
  };
}
