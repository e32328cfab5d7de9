/** A Redis server or a sentinel on a host of the fault test. */
import type { ChildProcess } from 'node:child_process';
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { end, hasEnded, spawnOwned } from '../../support/machine/child.ts';
import { REDIS_SERVER } from '../../support/servers/redis.ts';
import { requireServer } from '../../support/servers/servers.ts';
import type { Loss } from './schedule.ts';
import type { Host, HostWorld } from './world.ts';
import { addressOfHost } from './world.ts';

/** Each host has its own network namespace, so fixed ports cannot collide. */
export const REDIS_PORT = 6379;
export const SENTINEL_PORT = 26_379;

const ADMIN_TIMEOUT_MS = 5_000;

export type RedisCommand = readonly [name: string, ...args: (string | number)[]];

export interface ServerOptions {
  readonly port: number;
  /** Returns the lines of the configuration file, whenever the server starts on an empty disk. */
  readonly settings: () => readonly string[];
  /** Returns additional arguments for each start. */
  readonly args?: () => readonly string[];
}

export class Server {
  readonly host: Host;
  readonly #world: HostWorld;
  readonly #options: ServerOptions;
  readonly #directory: string;
  #child: ChildProcess | undefined;
  #isFrozen = false;

  constructor(world: HostWorld, host: Host, options: ServerOptions) {
    this.host = host;
    this.#world = world;
    this.#options = options;
    this.#directory = join(world.directory, `${host.name}-${options.port}`);
  }

  /** Starts the process unless it is running. Does not wait until it is ready. */
  start(): void {
    if (this.#child !== undefined && !hasEnded(this.#child)) return;

    const { port, settings, args } = this.#options;
    const file = join(this.#directory, 'redis.conf');
    if (!existsSync(file)) {
      const lines = [`port ${port}`, `dir ${this.#directory}`, 'protected-mode no', ...settings()];
      mkdirSync(this.#directory, { recursive: true });
      writeFileSync(file, `${lines.join('\n')}\n`);
    }

    const command = this.#world.withNames([requireServer(REDIS_SERVER), file, ...(args?.() ?? [])]);
    const inNamespace = ['netns', 'exec', this.host.namespace.netns, ...command];
    this.#child = spawnOwned(requireServer('ip'), inNamespace, { stdio: 'ignore' });
  }

  /** Kills the process with SIGKILL, and deletes the files that the crash destroys. */
  async crash(loses: Loss = 'nothing'): Promise<void> {
    if (this.#child !== undefined) await end(this.#child, 'SIGKILL');
    this.#isFrozen = false;

    const lostPaths = { nothing: [], data: ['appendonlydir', 'dump.rdb'], disk: ['.'] }[loses];
    for (const path of lostPaths) {
      rmSync(join(this.#directory, path), { recursive: true, force: true, maxRetries: 3 });
    }
  }

  setFrozen(isFrozen: boolean): void {
    this.#child?.kill(isFrozen ? 'SIGSTOP' : 'SIGCONT');
    this.#isFrozen = isFrozen;
  }

  /** Sends a command as an administrator, whom no partition affects. */
  async call(...command: RedisCommand): Promise<unknown> {
    return await callOnce(
      addressOfHost(this.host),
      this.#options.port,
      [command],
      ADMIN_TIMEOUT_MS,
    );
  }

  /** Like `call`, for a command that returns a string. */
  async text(...command: RedisCommand): Promise<string> {
    return String(await this.call(...command));
  }

  /** Like `call`, for a command that returns a list of strings. */
  async list(...command: RedisCommand): Promise<string[]> {
    return asList(await this.call(...command)).map(String);
  }

  /** Like `call`, but returns undefined if the command fails, as it may during a fault. */
  async attempt(...command: RedisCommand): Promise<unknown> {
    if (this.#isFrozen) return undefined;
    return await this.call(...command).catch(() => undefined);
  }
}

/** Sends commands on a new connection, and returns the last reply. Rejects at the first error. */
export async function callOnce(
  address: string,
  port: number,
  commands: readonly RedisCommand[],
  timeoutMs: number,
): Promise<unknown> {
  const client = new Redis({
    host: address,
    port,
    protocol: 2,
    connectTimeout: timeoutMs,
    commandTimeout: timeoutMs,
    disconnectTimeout: 0,
    retryStrategy: null,
    enableReadyCheck: false,
    disableClientInfo: true,
  });
  // An error of the connection also rejects the pending command.
  client.on('error', () => undefined);

  try {
    let reply: unknown;
    for (const [name, ...args] of commands) reply = await client.call(name, ...args);
    return reply;
  } finally {
    client.disconnect();
  }
}

/** Returns the items of a reply. A reply that is not a list has none. */
export function asList(reply: unknown): readonly unknown[] {
  return Array.isArray(reply) ? reply : [];
}
