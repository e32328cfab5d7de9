/** Starts a redis-server for one test, with its own port and folder. */

import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ServerAccess } from '../../../src/redis/connections/connection-options.ts';
import { end, freeze, hasEnded, spawnOwned, thaw } from '../machine/child.ts';
import { freePort } from '../machine/free-port.ts';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { PATIENCE_MS } from '../time/patience.ts';
import { redisCli } from './redis-cli.ts';
import type { ServerName } from './servers.ts';
import { isServerName, requireServer } from './servers.ts';

export interface RedisOptions {
  /** Default: a free port. */
  readonly port?: number;
  /**
   * More arguments, such as `['--maxmemory', '1mb']`. They override the defaults, which disable
   * persistence.
   */
  readonly args?: readonly string[];
}

export interface Redis extends AsyncDisposable {
  readonly port: number;
  /** `redis://127.0.0.1:PORT` */
  readonly url: string;
  /** Process ID, which changes with `restart`. */
  readonly pid: number;
  /** Its folder, which `stop` removes. */
  readonly dir: string;
  /** Kills it and removes its folder. Can be called repeatedly, in any state. */
  stop(): Promise<void>;
  /** Sends SIGKILL, like a crash. `restart` starts it again. */
  kill9(): Promise<void>;
  /** SIGSTOP: connections stay open, but nothing responds. */
  freeze(): void;
  thaw(): void;
  /**
   * Stops it if it runs, and starts it again on the same port and folder. Without persistence, its
   * data is lost.
   */
  restart(): Promise<void>;
  /** The output of `redis-cli ARGS`. See {@link redisCli}. */
  cli(...args: readonly string[]): Promise<string>;
}

/** Connection settings for a test server: no user, no password, plain TCP. */
export const NO_CREDENTIALS: ServerAccess = {
  username: undefined,
  password: undefined,
  tls: undefined,
};

/** The server that tests start. `SLUICE_TEST_REDIS` selects another one, such as `redis-8.8`. */
export const REDIS_SERVER = selectedServer();

function selectedServer(): ServerName {
  const name = process.env['SLUICE_TEST_REDIS'] ?? 'redis-server';
  if (!isServerName(name))
    throw new Error(`SLUICE_TEST_REDIS: use redis-6.2, redis-8.8 or valkey, not ${name}`);
  return name;
}

/** Redis 6.2 always allows DEBUG, and does not know the option. */
const ALLOW_DEBUG = REDIS_SERVER === 'redis-6.2' ? [] : ['--enable-debug-command', 'local'];

/** Assigns the hash slots from `first` to `last` to a node. Redis 6.2 has no ADDSLOTSRANGE. */
export async function addSlots(node: Redis, first: number, last: number): Promise<void> {
  const slots = Array.from({ length: last - first + 1 }, (_, i) => String(first + i));
  await node.cli('CLUSTER', 'ADDSLOTS', ...slots);
}

const MAX_ATTEMPTS = 10;

/** Starts a redis-server, and waits until it responds to PING. */
export async function startRedis(options: RedisOptions = {}): Promise<Redis> {
  const dir = temporaryFolder('redis');
  const args = options.args ?? [];
  try {
    for (let attempt = 1; ; attempt++) {
      const port = options.port ?? (await freePort());
      const started = await launch(port, dir, args);
      if (started instanceof Error) {
        if (attempt >= MAX_ATTEMPTS || options.port !== undefined) throw started;
        continue;
      }
      return redisOn(port, dir, args, started);
    }
  } catch (error) {
    rmSync(dir, { recursive: true, force: true });
    throw error;
  }
}

function redisOn(port: number, dir: string, args: readonly string[], first: ChildProcess): Redis {
  let child = first;
  const kill9 = async (): Promise<void> => {
    await end(child, 'SIGKILL');
  };
  const stop = async (): Promise<void> => {
    await kill9();
    rmSync(dir, { recursive: true, force: true });
  };
  return {
    port,
    dir,
    url: `redis://127.0.0.1:${port}`,
    get pid(): number {
      if (child.pid === undefined) throw new Error('redis-server did not start');
      return child.pid;
    },
    stop,
    kill9,
    freeze: () => freeze(child),
    thaw: () => thaw(child),
    restart: async () => {
      thaw(child);
      await end(child, 'SIGTERM');
      for (let attempt = 1; ; attempt++) {
        const started = await launch(port, dir, args);
        if (!(started instanceof Error)) {
          child = started;
          return;
        }
        if (attempt >= MAX_ATTEMPTS) throw started;
      }
    },
    cli: (...command) => redisCli(port, command),
    [Symbol.asyncDispose]: stop,
  };
}

/**
 * The ready process, or the error if it exits first, such as for a port in use or an invalid
 * option.
 */
async function launch(
  port: number,
  dir: string,
  args: readonly string[],
): Promise<ChildProcess | Error> {
  const child = spawnOwned(
    requireServer(REDIS_SERVER),
    [
      '--port',
      String(port),
      '--bind',
      '127.0.0.1',
      '--dir',
      dir,
      '--save',
      '',
      '--appendonly',
      'no',
      ...ALLOW_DEBUG,
      ...args,
    ],
    { stdio: ['ignore', 'pipe', 'pipe'] },
  );
  let log = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream?.setEncoding('utf8').on('data', (text: string) => {
      log = (log + text).slice(-4_000);
    });
  }
  const deadline = performance.now() + PATIENCE_MS;
  while (performance.now() < deadline && !hasEnded(child)) {
    // If another server uses the port, that server replies, so the log must confirm that this
    // process is ready.
    if ((await respondsToPing(port)) && log.includes('Ready to accept connections')) return child;
  }
  await end(child, 'SIGKILL');
  return new Error(
    `redis-server on port ${port} did not become ready; its log ends: ${log.trim()}`,
  );
}

async function respondsToPing(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1');
  socket.setTimeout(250, () => socket.destroy(new Error('no reply')));
  try {
    await once(socket, 'connect');
    socket.write('PING\r\n');
    const [reply] = (await once(socket, 'data')) as [Buffer];
    return reply.toString('latin1').startsWith('+PONG');
  } catch {
    await sleep(5);
    return false;
  } finally {
    socket.destroy();
  }
}
