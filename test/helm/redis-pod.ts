/** Runs `start.sh` of the Redis Cluster example in the shell of BusyBox, as its pods do. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Duplex } from 'node:stream';
import { parseAllDocuments } from 'yaml';
import { end, spawnOwned } from '../support/machine/child.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { redisCli } from '../support/servers/redis-cli.ts';
import { requireServer } from '../support/servers/servers.ts';
import { eventually } from '../support/time/eventually.ts';

const EXAMPLE = new URL('../../helm/examples/redis-cluster.yaml', import.meta.url);
const files: { 'redis.conf': string; 'start.sh': string } = parseAllDocuments(
  readFileSync(EXAMPLE, 'utf8'),
)
  .map((each) => each.toJS())
  .find(({ kind }) => kind === 'ConfigMap').data;

const PASSWORD = 'secret';
/** The password of Sluice's user, which is the placeholder in the guide. */
const USER_PASSWORD = 's3cret';

/**
 * Adapts the script to a test. Instead of sleeping, its loop reports to the test on file descriptor
 * 3, and waits there for the next iteration. The loop ends when the test closes that descriptor.
 * The names of other pods do not resolve.
 */
const PRELUDE = `
sleep() { [ "$1" = 1 ] || { printf . >&3; read -r line <&3; }; }
local_cli() { [ "$1" != -h ] && "$REDIS_CLI" -p "$PORT" "$@"; }
alias redis-cli=local_cli
`;

/** A node that keeps its port and its volume when it starts again with another IP address. */
export class RedisPod implements AsyncDisposable {
  readonly volume = temporaryFolder('redis-pod');
  readonly port: number;
  #running: { server: ChildProcess; loop: Duplex } | undefined;

  /** `settings` are lines that override the example's `redis.conf`. */
  constructor(port: number, settings: readonly string[]) {
    this.port = port;
    const lines = [files['redis.conf'].replace('dir /data', 'dir .'), `port ${port}`, ...settings];
    writeFileSync(join(this.volume, 'redis.conf'), lines.join('\n'));
  }

  /** Starts the script, and waits until Redis responds. The test connects through 127.0.0.1. */
  async start(ip: string): Promise<void> {
    const script = files['start.sh'].replace(
      'redis-server /etc/redis/redis.conf',
      '"$REDIS_SERVER" ./redis.conf --bind 127.0.0.1 "$POD_IP"',
    );
    const server = spawnOwned(requireServer('busybox'), ['sh', '-c', PRELUDE + script], {
      cwd: this.volume,
      env: {
        PATH: process.env['PATH'],
        POD_IP: ip,
        PORT: String(this.port),
        REDISCLI_AUTH: PASSWORD,
        REDIS_CLI: requireServer('redis-cli'),
        REDIS_PASSWORD: USER_PASSWORD,
        REDIS_SERVER: requireServer('redis-server'),
      },
      stdio: ['ignore', 'ignore', 'inherit', 'pipe'],
    });
    const loop = server.stdio[3];
    assert.ok(loop instanceof Duplex);
    this.#running = { server, loop };
    await eventually('the loop waits', () => loop.read() !== null);
    await eventually('Redis responds', () => this.cli('PING'));
  }

  /** Lets the loop of the script run once, and waits until it has finished. */
  async runLoopOnce(): Promise<void> {
    assert.ok(this.#running);
    const { loop } = this.#running;
    loop.write('\n');
    await eventually('the loop waits again', () => loop.read() !== null);
  }

  cli(...args: readonly string[]): Promise<string> {
    return redisCli(this.port, ['--no-auth-warning', '-a', PASSWORD, ...args]);
  }

  /** Returns a field of `INFO replication`, or `undefined` if the field is missing. */
  async replication(field: string): Promise<string | undefined> {
    const info = await this.cli('INFO', 'replication');
    return new RegExp(`^${field}:(.*)`, 'm').exec(info)?.[1];
  }

  async kill(): Promise<void> {
    if (this.#running === undefined) return;
    this.#running.loop.destroy();
    await end(this.#running.server, 'SIGKILL');
    this.#running = undefined;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
    rmSync(this.volume, { recursive: true, force: true });
  }
}
