/** The places in which Sluice stores data, and how each is filled from a sample or saved as one. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { systemClock } from '../../../src/base/clock.ts';
import { freePort } from '../machine/free-port.ts';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import type { Redis } from '../servers/redis.ts';
import { startRedis } from '../servers/redis.ts';
import { shiftTimeOfRedis } from '../stand-ins/time-shifted-redis.ts';
import { PATIENCE } from '../time/patience.ts';
import { WRITTEN_AT } from './content.ts';
import { dumpRedis, restoreRedis } from './redis-dump.ts';

/** An empty Redis or `data` directory, whose clock shows a chosen date. */
export interface Store extends AsyncDisposable {
  /** The settings with which an instance uses the store. */
  readonly settings: object;
  /** What the instance must add to its wall clock. */
  readonly offsetMs: number;
  readonly redis?: Redis;
  load(folder: string): Promise<void>;
  save(folder: string): Promise<void>;
}

/** The file with the keys of Redis in the folder of a sample. */
export const REDIS_DUMP = 'keys.jsonl';

/** Starts a Redis whose clock shows `time`, in Unix milliseconds. */
export async function inRedis(time: number): Promise<Store> {
  await using resources = new AsyncDisposableStack();
  // Without an append-only file, Sluice would rightly suspect that another server has lost usage.
  const args = ['--appendonly', 'yes', '--appendfsync', 'no'];
  const redis = resources.use(await startRedis({ args }));
  const offsetSeconds = Math.ceil((time - systemClock.now()) / 1_000);
  const { url } = resources.use(await shiftTimeOfRedis(redis.port, offsetSeconds));
  const started = resources.move();

  return {
    settings: { redis: { url, timeout: PATIENCE } },
    offsetMs: offsetSeconds * 1_000,
    redis,
    load: (folder) =>
      restoreRedis(redis.port, readFileSync(join(folder, REDIS_DUMP), 'utf8'), time - WRITTEN_AT),
    save: async (folder) => writeFileSync(join(folder, REDIS_DUMP), await dumpRedis(redis.port)),
    [Symbol.asyncDispose]: () => started.disposeAsync(),
  };
}

/** Creates the `data` directory of a single instance. */
export function inLocalData(time: number): Promise<Store> {
  return inData(time, () => ({}));
}

/** Creates the `data` directory of a peer that leads all partitions. */
export function inDataOfLeader(time: number): Promise<Store> {
  return inData(time, (address) => ({
    peers: {
      listen: address,
      advertise: address,
      secret: 's'.repeat(32),
      timeout: '5s',
      discovery: { hosts: [address] },
    },
  }));
}

/**
 * The names of the files can contain the ports of their instance. Tests need free ports, so a
 * sample has placeholders in these names. The content of the files is unchanged.
 */
async function inData(time: number, peersAt: (address: string) => object): Promise<Store> {
  const data = temporaryFolder('data');
  const ports = { ADMIN_PORT: await freePort(), PEER_PORT: await freePort() };
  const toSample = Object.entries(ports).map(([name, port]) => [String(port), name] as const);
  const fromSample = toSample.map(([port, name]) => [name, port] as const);

  return {
    settings: {
      data,
      admin: { listen: `127.0.0.1:${ports.ADMIN_PORT}` },
      ...peersAt(`127.0.0.1:${ports.PEER_PORT}`),
    },
    offsetMs: time - systemClock.now(),
    load: async (folder) => copyFolder(folder, data, fromSample),
    save: async (folder) => copyFolder(data, folder, toSample),
    [Symbol.asyncDispose]: async () => {},
  };
}

type Replacements = readonly (readonly [search: string, replacement: string])[];

/** Copies all files and subfolders, and replaces parts of their names. */
function copyFolder(from: string, to: string, replacements: Replacements): void {
  mkdirSync(to, { recursive: true });
  for (const entry of readdirSync(from, { withFileTypes: true })) {
    const source = join(from, entry.name);
    const name = replacements.reduce((text, pair) => text.replace(...pair), entry.name);
    if (entry.isDirectory()) copyFolder(source, join(to, name), replacements);
    if (entry.isFile()) writeFileSync(join(to, name), readFileSync(source));
  }
}
