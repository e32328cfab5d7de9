/**
 * Real instances that share a limit without Redis, load on all of them, and the requests that they
 * allowed.
 */
import assert from 'node:assert/strict';
import { appendFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Pool } from 'undici';
import type {
  LeaderSharingName,
  ReplicatedSharing,
} from '../../../src/base/vocabulary/sharings.ts';
import { freePort } from '../machine/free-port.ts';
import type { Network } from '../machine/network.ts';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { eventually } from '../time/eventually.ts';
import { PATIENCE_MS } from '../time/patience.ts';
import type { Gateway } from './gateway-process.ts';
import { startAsChildProcess } from './gateway-process.ts';

export type PeerSharingName = ReplicatedSharing | LeaderSharingName;

export interface PeerFleetOptions {
  readonly sharing: PeerSharingName;
  /** The shared limit. */
  readonly limit: object;
  readonly upstream: string;
  /** Default 4. */
  readonly instances?: number;
  /**
   * The indexes of the instances that run as processes. The others run inside the test process,
   * which is much cheaper, but they cannot be killed or frozen. Default: all.
   */
  readonly processes?: readonly number[];
  /** More settings of `peers`. */
  readonly peers?: object;
  /** The same for one instance, by its index. */
  readonly peersOf?: (instance: number) => object;
  /** More top-level settings: `redis`, `etcd`. The value `undefined` removes a setting. */
  readonly more?: object;
  /** The same for one instance, by its index. */
  readonly moreOf?: (instance: number) => object;
  /** Each instance runs in its own network namespace. */
  readonly network?: Network;
  /** Milliseconds to wait until an instance listens. Default 30,000. */
  readonly readyWithin?: number;
  /** The command that starts Sluice. Default: that of `startAsChildProcess`. */
  readonly program?: readonly string[];
}

export interface PeerInstance {
  /** The current process, or the last one. */
  readonly gateway: Gateway;
  readonly peerAddress: string;
  /** Starts a new process after the last one has ended. */
  restart(changes?: ChangedSettings): Promise<void>;
}

/** Settings that differ from those of the first start: of `peers`, and at the top level. */
export interface ChangedSettings {
  readonly peers?: object;
  readonly more?: object;
}

export interface PeerFleet extends AsyncDisposable {
  readonly instances: readonly PeerInstance[];
  /** The peer list that all instances watch. */
  readonly list: string;
  /** Starts one more instance, and adds it to `instances` when it listens. */
  add(): Promise<PeerInstance>;
  /** Waits until each of `of` sees all others of them, and no peer is unreachable. */
  together(of?: readonly PeerInstance[]): Promise<void>;
}

export interface PeersReport {
  readonly self: { readonly address: string };
  readonly visibleShare: number;
  readonly peers: readonly { readonly address: string; readonly state: string }[];
  readonly leaders: readonly {
    readonly sharing: string;
    readonly address: string;
    readonly partitions: number;
  }[];
}

export async function peersOf(instance: PeerInstance): Promise<PeersReport> {
  return (await (await callAdmin(instance, 'GET', '/v1/peers')).json()) as PeersReport;
}

/** Calls the admin API of an instance, with `json` as the body if it is set. */
export function callAdmin(
  { gateway }: PeerInstance,
  method: string,
  path: string,
  json?: object,
): Promise<Response> {
  const type = json && { 'content-type': 'application/json' };
  const headers = { authorization: `Bearer ${TOKEN}`, ...type };
  return fetch(gateway.adminUrl + path, {
    method,
    headers,
    body: json ? JSON.stringify(json) : null,
  });
}

/**
 * Instances on a network of their own are also reached from outside, so their admin listeners
 * require a token.
 */
export const TOKEN = 'admin-token-of-the-test';

/** Starts an instance inside the test process, with the interface of a child process. */
async function startInsideTest(config: object): Promise<Gateway> {
  // The benchmarks also use this file, and must not load Sluice into their own process.
  const { startInProcess } = await import('./app.ts');
  const app = await startInProcess(config);
  const needsProcess = (): never => assert.fail('add this instance to `processes`');
  return {
    ...app,
    pid: process.pid,
    stop: () => app.stop().then(() => 0),
    stderr: needsProcess,
    stderrWithoutGreeting: needsProcess,
    signal: needsProcess,
    exit: needsProcess,
    kill9: needsProcess,
  };
}

/** `/shared` has the shared limit, `/alone` one that each instance counts by itself. */
export async function startPeerFleet(options: PeerFleetOptions): Promise<PeerFleet> {
  const { network, instances: count = 4 } = options;
  const directory = temporaryFolder('peers');
  const list = join(directory, 'peers.txt');
  writeFileSync(list, '');
  const ports = await Promise.all(Array.from({ length: count * 3 }, () => freePort()));
  const isProcess = (i: number): boolean => options.processes?.includes(i) ?? true;
  const start = async (i: number): Promise<PeerInstance> => {
    const place = network?.hosts[i];
    const ip = place?.ip ?? '127.0.0.1';
    const [port, admin, peer] = ports.slice(3 * i, 3 * i + 3);
    const peerAddress = `${ip}:${peer}`;
    appendFileSync(list, `${peerAddress}\n`);
    const config = {
      listen: `${ip}:${port}`,
      admin: { listen: `${ip}:${admin}`, token: TOKEN },
      log: { level: 'info', access: 'off' },
      peers: {
        listen: peerAddress,
        secret: 'a secret of these tests',
        discovery: { file: list },
        ...options.peers,
        ...options.peersOf?.(i),
      },
      upstreams: { app: { servers: [options.upstream] } },
      routes: [
        { match: { path: '/shared' }, upstream: 'app', limits: ['shared'] },
        { match: { path: '/alone' }, upstream: 'app', limits: ['alone'] },
      ],
      limits: {
        shared: { key: 'header:x-api-key', sharing: options.sharing, ...options.limit },
        alone: { key: 'header:x-api-key', ...options.limit, sharing: 'local' },
      },
      ...options.more,
      ...options.moreOf?.(i),
    };
    const launch = ({ peers, more }: ChangedSettings = {}): Promise<Gateway> => {
      const changed = { ...config, peers: config.peers && { ...config.peers, ...peers }, ...more };
      if (!isProcess(i)) return startInsideTest(changed);
      return startAsChildProcess({
        config: changed,
        ...(options.program && { program: options.program }),
        readyWithin: options.readyWithin ?? PATIENCE_MS,
        ...(place === undefined ? {} : { netns: place.netns }),
      });
    };
    let gateway = await launch();
    return {
      get gateway() {
        return gateway;
      },
      peerAddress,
      restart: async (changes) => {
        gateway = await launch(changes);
      },
    };
  };
  const instances = await Promise.all(Array.from({ length: count }, (_, i) => start(i)));
  return {
    instances,
    list,
    add: async () => {
      ports.push(await freePort(), await freePort(), await freePort());
      const instance = await start(ports.length / 3 - 1);
      instances.push(instance);
      return instance;
    },
    together: async (of = instances) => {
      for (const instance of of) {
        await eventually(
          `${instance.peerAddress} sees its peers`,
          async () => {
            const { visibleShare, peers } = await peersOf(instance);
            const alive = peers
              .filter(({ state }) => state === 'alive')
              .map(({ address }) => address);
            return (
              visibleShare === 1 &&
              of.every((each) => each === instance || alive.includes(each.peerAddress))
            );
          },
          { every: 50 },
        );
      }
    },
    [Symbol.asyncDispose]: async () => {
      const ending = instances.map(async ({ gateway }, i) => {
        if (isProcess(i)) await gateway.kill9();
        await gateway[Symbol.asyncDispose]();
      });
      await Promise.all(ending);
      rmSync(directory, { recursive: true, force: true });
    },
  };
}

/** One response, or none. */
export interface Seen {
  /** When the request was sent and when the response arrived, in Unix milliseconds. */
  readonly sentAt: number;
  readonly at: number;
  /** Index of the instance. */
  readonly instance: number;
  /** The HTTP status, or 0 if no response arrived. */
  readonly status: number;
}

export interface RequestLoad {
  readonly seen: readonly Seen[];
  /** Requests that were not sent because too many were waiting for that instance. */
  readonly skipped: readonly number[];
  /** Waits for the requests in progress. */
  stop(): Promise<void>;
}

const TICK_MS = 10;
const MAX_WAITING = 100;

/** Sends this number of requests per second to each instance, evenly, whatever the responses. */
export function startRequestLoad(
  instances: readonly PeerInstance[],
  perSecond: number,
  path = '/shared',
  key = 'k',
): RequestLoad {
  const seen: Seen[] = [];
  const skipped = instances.map(() => 0);
  let running = true;
  const drive = async (instance: number, url: string): Promise<void> => {
    const pool = new Pool(url, {
      connections: 24,
      pipelining: 1,
      headersTimeout: 3_000,
      connectTimeout: 1_000,
    });
    const waiting = new Set<Promise<void>>();
    const ask = async (): Promise<void> => {
      let status = 0;
      const sentAt = Date.now();
      try {
        const response = await pool.request({ path, method: 'GET', headers: { 'x-api-key': key } });
        await response.body.dump();
        status = response.statusCode;
      } catch {
        // The instance has stopped or is unreachable.
      }
      seen.push({ sentAt, at: Date.now(), instance, status });
    };
    const started = performance.now();
    for (let sent = 0; running; ) {
      const due = Math.floor(((performance.now() - started) * perSecond) / 1_000);
      for (; sent < due; sent++) {
        if (waiting.size >= MAX_WAITING) {
          skipped[instance] = (skipped[instance] ?? 0) + 1;
          continue;
        }
        const pending: Promise<void> = ask().finally(() => waiting.delete(pending));
        waiting.add(pending);
      }
      await sleep(TICK_MS);
    }
    await Promise.all(waiting);
    await pool.destroy();
  };
  const driving = instances.map(({ gateway }, i) => drive(i, gateway.url));
  return {
    seen,
    skipped,
    stop: async () => {
      running = false;
      await Promise.all(driving);
    },
  };
}

export interface AllowedInWindow {
  readonly start: number;
  /**
   * Requests that were sent and answered within the window, and those that may have been decided in
   * it: a response can take a second.
   */
  readonly least: number;
  readonly most: number;
}

/**
 * Allowed requests in each whole window within the load, oldest first. Windows are aligned to Unix
 * time.
 */
export function allowedPerWindow(
  seen: readonly Seen[],
  windowMs: number,
): readonly AllowedInWindow[] {
  const allowed = seen.filter(({ status }) => status === 200);
  // The list is ordered by response, so its last entry may not be the request that was sent last.
  const lastSentAt = seen.reduce((latest, { sentAt }) => Math.max(latest, sentAt), 0);
  const first = Math.floor((seen[0]?.at ?? 0) / windowMs);
  const last = Math.floor(lastSentAt / windowMs);
  return Array.from({ length: Math.max(0, last - first - 1) }, (_, i) => {
    const start = (first + 1 + i) * windowMs;
    const end = start + windowMs;
    const least = allowed.filter(({ sentAt, at }) => sentAt >= start && at < end).length;
    const most = allowed.filter(({ sentAt, at }) => sentAt < end && at >= start).length;
    return { start, least, most };
  });
}

export interface BoundOf {
  readonly sharing: PeerSharingName;
  readonly instances: number;
  readonly limit: number;
  /** Requests per second to all instances together. */
  readonly offered: number;
  readonly intervalMs: number;
  /** Network delay, plus stalls of a machine that is busy with all of these processes. */
  readonly delayMs: number;
}

/** The most that a window may allow above the limit, by src/extensions/peers/protocols.md. */
export function mostExcess({
  sharing,
  instances,
  limit,
  offered,
  intervalMs,
  delayMs,
}: BoundOf): number {
  return Math.min(
    (offered * newsMs(sharing, instances, intervalMs, delayMs)) / 1_000,
    (instances - 1) * limit,
  );
}

/** Time until a counter has reached all instances. */
function newsMs(
  sharing: PeerSharingName,
  instances: number,
  intervalMs: number,
  delayMs: number,
): number {
  switch (sharing) {
    case 'mesh':
      return intervalMs + delayMs;
    case 'leader':
    case 'random-leaders':
      return 0;
    case 'gossip': {
      const rounds = Math.ceil(Math.log(instances) / Math.log(4) + Math.log(instances) / 3 + 1);
      return rounds * (intervalMs + delayMs);
    }
  }
}
