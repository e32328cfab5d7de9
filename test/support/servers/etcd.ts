/** Starts an etcd server for one test, with its own ports and folder. */

import type { ChildProcess } from 'node:child_process';
import { execFile } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Certificates } from '../inputs/certificates.ts';
import { end, freeze, hasEnded, spawnOwned, thaw } from '../machine/child.ts';
import { freePort } from '../machine/free-port.ts';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { eventually } from '../time/eventually.ts';
import { PATIENCE_MS } from '../time/patience.ts';
import { requireServer } from './servers.ts';

export interface EtcdOptions {
  /** More arguments, such as `['--heartbeat-interval', '50']`. */
  readonly args?: readonly string[];
  /** Address to serve clients on, an IPv4 address of this machine. Default 127.0.0.1. */
  readonly host?: string;
  /** Serves TLS with the server certificate. */
  readonly tls?: Certificates;
}

export interface Etcd extends AsyncDisposable {
  readonly port: number;
  /** `http://HOST:PORT`, or `https://` with TLS. */
  readonly endpoint: string;
  /** Process ID, which changes with `restart`. */
  readonly pid: number;
  /** Kills it and removes its folder. Can be called repeatedly, in any state. */
  stop(): Promise<void>;
  /** Sends SIGKILL, like a crash. `restart` starts it again. */
  kill9(): Promise<void>;
  /** SIGSTOP: connections stay open, the kernel accepts new ones, but nothing responds. */
  freeze(): void;
  thaw(): void;
  /** Stops it if it runs, and starts it again on the same ports, with or without its data. */
  restart(options?: { readonly empty?: boolean }): Promise<void>;
  /**
   * The output of `etcdctl ARGS`, without the last line break. Rejects after `PATIENCE_MS` or if
   * etcd reports an error.
   */
  ctl(...args: readonly string[]): Promise<string>;
}

const MAX_ATTEMPTS = 10;

/** Starts a cluster of one node, and waits until it serves requests. */
export async function startEtcd(options: EtcdOptions = {}): Promise<Etcd> {
  const dir = temporaryFolder('etcd');
  try {
    for (let attempt = 1; ; attempt++) {
      const settings: Settings = {
        dir,
        port: await freePort(),
        peerPort: await freePort(),
        options,
      };
      const started = await launch(settings);
      if (!(started instanceof Error)) return etcdAt(settings, started);
      if (attempt >= MAX_ATTEMPTS) throw started;
    }
  } catch (error) {
    rmSync(dir, { recursive: true, force: true });
    throw error;
  }
}

interface Settings {
  readonly dir: string;
  readonly port: number;
  readonly peerPort: number;
  readonly options: EtcdOptions;
}

function etcdAt(settings: Settings, first: ChildProcess): Etcd {
  let child = first;
  const kill9 = async (): Promise<void> => {
    await end(child, 'SIGKILL');
  };
  const stop = async (): Promise<void> => {
    await kill9();
    rmSync(settings.dir, { recursive: true, force: true });
  };
  return {
    port: settings.port,
    endpoint: endpointOf(settings),
    get pid(): number {
      if (child.pid === undefined) throw new Error('etcd did not start');
      return child.pid;
    },
    stop,
    kill9,
    freeze: () => freeze(child),
    thaw: () => thaw(child),
    restart: async ({ empty = false } = {}) => {
      await kill9();
      if (empty) rmSync(dataOf(settings), { recursive: true, force: true });
      for (let attempt = 1; ; attempt++) {
        const started = await launch(settings);
        if (!(started instanceof Error)) {
          child = started;
          return;
        }
        if (attempt >= MAX_ATTEMPTS) throw started;
      }
    },
    ctl: (...args) => ctl(settings, args),
    [Symbol.asyncDispose]: stop,
  };
}

/**
 * The ready process, or the error if it exits first, such as for a port in use or an invalid
 * option.
 */
async function launch(settings: Settings): Promise<ChildProcess | Error> {
  const { tls, args = [] } = settings.options;
  const client = endpointOf(settings);
  const peer = `http://127.0.0.1:${settings.peerPort}`;
  const child = spawnOwned(
    requireServer('etcd'),
    [
      '--name',
      'test',
      '--data-dir',
      dataOf(settings),
      '--logger',
      'zap',
      '--log-level',
      'warn',
      '--listen-client-urls',
      client,
      '--advertise-client-urls',
      client,
      '--listen-peer-urls',
      peer,
      '--initial-advertise-peer-urls',
      peer,
      '--initial-cluster',
      `test=${peer}`,
      // Data must survive a crash of the process, not of the machine.
      '--unsafe-no-fsync',
      // Password checks with the default cost take long while other tests run.
      '--bcrypt-cost=4',
      ...(tls === undefined ? [] : ['--cert-file', tls.cert, '--key-file', tls.key]),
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
  const isHealthyOrEnded = async (): Promise<boolean> => hasEnded(child) || isHealthy(settings);
  const isInTime = await eventually('etcd is ready', isHealthyOrEnded, { every: 20 }).catch(
    () => false,
  );
  // If another server uses the port, that server responds, and this process has exited.
  if (isInTime && !hasEnded(child)) return child;
  await end(child, 'SIGKILL');
  return new Error(
    `etcd on port ${settings.port} did not become ready; its log ends: ${log.trim()}`,
  );
}

async function isHealthy(settings: Settings): Promise<boolean> {
  try {
    // With authentication enabled, a healthy etcd rejects requests without a user.
    await ctl(settings, ['get', 'health', '--dial-timeout=1s', '--command-timeout=1s']);
    return true;
  } catch (error) {
    return error instanceof Error && /user name is empty|permission denied/.test(error.message);
  }
}

async function ctl(settings: Settings, args: readonly string[]): Promise<string> {
  const { tls } = settings.options;
  const identity =
    tls === undefined ? [] : [`--cacert=${tls.ca}`, `--cert=${tls.cert}`, `--key=${tls.key}`];
  const { stdout } = await promisify(execFile)(
    requireServer('etcdctl'),
    [`--endpoints=${endpointOf(settings)}`, ...identity, ...args],
    {
      timeout: PATIENCE_MS,
      maxBuffer: 64 * 1024 * 1024,
      env: { ...process.env, ETCDCTL_API: '3' },
    },
  );
  return stdout.replace(/\n$/, '');
}

function endpointOf({ port, options }: Settings): string {
  return `${options.tls === undefined ? 'http' : 'https'}://${options.host ?? '127.0.0.1'}:${port}`;
}

function dataOf({ dir }: Settings): string {
  return join(dir, 'data');
}
