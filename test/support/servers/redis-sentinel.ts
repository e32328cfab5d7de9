/** Starts a Redis primary with replicas and three sentinels for one test. */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { end, freeze, hasEnded, spawnOwned, thaw } from '../machine/child.ts';
import { freePort } from '../machine/free-port.ts';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { eventually } from '../time/eventually.ts';
import type { Redis } from './redis.ts';
import { REDIS_SERVER, startRedis } from './redis.ts';
import { redisCli } from './redis-cli.ts';
import { requireServer } from './servers.ts';

export interface RedisSentinelOptions {
  /** Default 1. */
  readonly replicas?: number;
  /** `down-after-milliseconds`. Default 500. */
  readonly downAfterMs?: number;
  /** More arguments for primary and replicas. */
  readonly args?: readonly string[];
}

export interface Sentinel {
  readonly port: number;
  /** The name under which it monitors the primary. */
  readonly primaryName: string;
  cli(...args: readonly string[]): Promise<string>;
  freeze(): void;
  thaw(): void;
  stop(): Promise<void>;
}

export interface RedisSentinel extends AsyncDisposable {
  /** The name under which the sentinels monitor the primary. */
  readonly name: string;
  /** The first one is the initial primary. */
  readonly servers: readonly Redis[];
  readonly sentinels: readonly Sentinel[];
  /** Addresses of the sentinels, for a client. */
  readonly addresses: readonly { readonly host: string; readonly port: number }[];
  /** The current primary, according to the sentinels. */
  primary(): Promise<Redis>;
  stop(): Promise<void>;
}

const NAME = 'main';
const SENTINELS = 3;
const QUORUM = 2;
const MAX_ATTEMPTS = 10;

export async function startRedisSentinel(
  options: RedisSentinelOptions = {},
): Promise<RedisSentinel> {
  const running: { stop(): Promise<void> }[] = [];
  const stop = async (): Promise<void> => {
    await Promise.all(running.map((each) => each.stop()));
  };
  const start = async (args: readonly string[]): Promise<Redis> => {
    const redis = await startRedis({ args });
    running.push(redis);
    return redis;
  };
  try {
    const args = ['--repl-diskless-sync-delay', '0', ...(options.args ?? [])];
    const first = await start(args);
    const replicas = await Promise.all(
      Array.from({ length: options.replicas ?? 1 }, () =>
        start([...args, '--replicaof', '127.0.0.1', `${first.port}`]),
      ),
    );
    const synced = (replica: Redis): Promise<unknown> =>
      eventually(
        'the replica is in sync',
        async () => (await replica.cli('ROLE')).split('\n')[3] === 'connected',
        { every: 20 },
      );
    await Promise.all(replicas.map(synced));
    const sentinels = await Promise.all(
      Array.from({ length: SENTINELS }, async () => {
        const sentinel = await startSentinel(first, options.downAfterMs ?? 500);
        running.push(sentinel);
        return sentinel;
      }),
    );
    await Promise.all(sentinels.map((each) => waitForDiscovery(each, replicas.length)));
    const servers = [first, ...replicas];
    return {
      name: NAME,
      servers,
      sentinels,
      addresses: sentinels.map(({ port }) => ({ host: '127.0.0.1', port })),
      primary: async () => {
        const replies = await Promise.allSettled(
          sentinels.map((each) => each.cli('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', NAME)),
        );
        const ports = replies.map((reply) =>
          reply.status === 'fulfilled' ? Number(reply.value.split('\n')[1]) : Number.NaN,
        );
        // The majority decides, because a sentinel may not have received the latest failover yet.
        const primary = servers.find(
          ({ port }) => ports.filter((each) => each === port).length >= QUORUM,
        );
        if (primary === undefined) throw new Error('the sentinels do not agree on a primary');
        return primary;
      },
      stop,
      [Symbol.asyncDispose]: stop,
    };
  } catch (error) {
    await stop();
    throw error;
  }
}

/** Starts a redis-server in sentinel mode. It writes its state to its configuration file. */
export async function startSentinel(primary: Redis, downAfterMs: number): Promise<Sentinel> {
  for (let attempt = 1; ; attempt++) {
    const port = await freePort();
    const dir = temporaryFolder('sentinel');
    const file = join(dir, 'sentinel.conf');
    const lines = [
      `port ${port}`,
      'bind 127.0.0.1',
      `dir ${dir}`,
      `sentinel monitor ${NAME} 127.0.0.1 ${primary.port} ${QUORUM}`,
      `sentinel down-after-milliseconds ${NAME} ${downAfterMs}`,
      `sentinel failover-timeout ${NAME} 3000`,
    ];
    writeFileSync(file, `${lines.join('\n')}\n`);
    const child = spawnOwned(requireServer(REDIS_SERVER), [file, '--sentinel'], {
      stdio: 'ignore',
    });
    const sentinel: Sentinel = {
      port,
      primaryName: NAME,
      cli: (...command) => redisCli(port, command),
      freeze: () => freeze(child),
      thaw: () => thaw(child),
      stop: async () => {
        await end(child, 'SIGKILL');
        rmSync(dir, { recursive: true, force: true });
      },
    };
    try {
      await eventually('the sentinel responds', async () => {
        if (hasEnded(child)) return true;
        return (await sentinel.cli('SENTINEL', 'MYID')) !== '';
      });
      if (hasEnded(child)) throw new Error(`the sentinel on port ${port} ended`);
      // Redis 6.2 does not have SENTINEL DEBUG.
      if (REDIS_SERVER === 'redis-6.2') return sentinel;

      // By default, sentinels exchange state every 2 s and query replicas every 10 s.
      await sentinel.cli(
        'SENTINEL',
        'DEBUG',
        'PUBLISH-PERIOD',
        '100',
        'INFO-PERIOD',
        '500',
        'ASK-PERIOD',
        '200',
      );
      // By default, a sentinel that stalls for 2 s suspends failovers for 30 s (TILT mode).
      await sentinel.cli(
        'SENTINEL',
        'DEBUG',
        'TILT-TRIGGER',
        '20000',
        'TILT-PERIOD',
        '500',
        'ELECTION-TIMEOUT',
        '1000',
      );
      return sentinel;
    } catch (error) {
      await sentinel.stop();
      if (attempt === MAX_ATTEMPTS) throw error;
    }
  }
}

/**
 * Waits until the sentinel has discovered the replicas and the other sentinels, which a failover
 * requires.
 */
async function waitForDiscovery(sentinel: Sentinel, replicas: number): Promise<void> {
  await eventually(
    'the sentinel has discovered the others',
    async () => {
      const [, info = ''] = /^master0:(.*)$/m.exec(await sentinel.cli('INFO', 'sentinel')) ?? [];
      return (
        info.includes(`status=ok`) && info.includes(`slaves=${replicas},sentinels=${SENTINELS}`)
      );
    },
    { every: 50 },
  );
  // A sentinel counts another one before it has connected to it. Sluice ignores it until then.
  await eventually(
    'the sentinel has connected to the others',
    async () => !(await sentinel.cli('SENTINEL', 'SENTINELS', NAME)).includes('disconnected'),
    { every: 50 },
  );
}
