/**
 * Writes and opens samples of stored data. A sample is a folder that one version of Sluice has
 * written. It has a subfolder for each of its parts, and a list of the contents of these parts.
 */
import assert from 'node:assert/strict';
import { appendFileSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { systemClock } from '../../../src/base/clock.ts';
import { request } from '../clients/http.ts';
import { logLines, startInProcess } from '../instances/app.ts';
import type { Gateway } from '../instances/gateway-process.ts';
import { startAsChildProcess } from '../instances/gateway-process.ts';
import type { Handler } from '../stand-ins/upstream.ts';
import { startUpstream } from '../stand-ins/upstream.ts';
import { eventually } from '../time/eventually.ts';
import { systemClockWith } from '../time/system-clock-with.ts';
import { ACCOUNTS } from './accounts.ts';
import { runOnBackup } from './backup.ts';
import type { Content, Deployment } from './content.ts';
import { Client, NEXT_MONTH, SOON, WRITTEN_AT } from './content.ts';
import { COUNTERS, PERMIT } from './counters.ts';
import {
  OPEN_MARK_IN_BACKUP,
  SUSPECTED_LOSS,
  UNACCOUNTED_PROCESS,
  UNNOTICED_CRASH,
} from './open-marks.ts';
import { CUSTOMERS_ONLY, OVERRIDE_WITH_RATES, RECORDS, RECORDS_IN_BACKUP } from './records.ts';
import type { Store } from './stores.ts';
import { inDataOfLeader, inLocalData, inRedis } from './stores.ts';
import {
  ACKNOWLEDGED_USAGE,
  BUDGET,
  EMPTIED_REDIS,
  EVICTED_USAGE,
  EXPIRED_LABEL,
  MARKED_AGAIN,
  USAGE,
  USAGE_IN_BACKUP,
} from './usage.ts';

/** What Sluice leaves in one store. */
export interface Part {
  /** The name of its folder. */
  readonly name: string;
  readonly createStore: (time: number) => Promise<Store>;
  readonly contents: readonly Content[];
  /** Whether the instance is killed, instead of stopping gracefully. */
  readonly crashes?: boolean;
  /** Whether the sample has a backup of the instance, instead of the data of its store. */
  readonly isBackup?: boolean;
}

/** A part is opened twice. The second time shows that stored data also keeps its end. */
export const CHECKS = [
  { when: 'half an hour later', time: SOON, method: 'check' },
  { when: 'in the next month', time: NEXT_MONTH, method: 'checkNextMonth' },
] as const;

type Check = (typeof CHECKS)[number];

/** The folder of all samples. */
export const SAMPLES = join(import.meta.dirname, '../../stored-formats/samples');
/** Each line of this file is `PART/CONTENT`. */
const CONTENT_LIST = 'contents.txt';

const IN_EVERY_STORE = [...COUNTERS, BUDGET, ...RECORDS, ...ACCOUNTS];
const IN_REDIS = [...IN_EVERY_STORE, OVERRIDE_WITH_RATES, ...USAGE, MARKED_AGAIN];
const MARKS = [EVICTED_USAGE, ACKNOWLEDGED_USAGE];
const IN_BACKUP = [BUDGET, ...RECORDS_IN_BACKUP, ...ACCOUNTS, ...USAGE_IN_BACKUP, ...MARKS];

/** What a crash or a loss leaves behind depends on timing, but these parts have fixed shapes. */
export const STEADY_PARTS: readonly Part[] = [
  { name: 'redis', createStore: inRedis, contents: [...IN_REDIS, EXPIRED_LABEL] },
  { name: 'data-local', createStore: inLocalData, contents: IN_EVERY_STORE },
  { name: 'data-leaders', createStore: inDataOfLeader, contents: IN_EVERY_STORE },
  { name: 'backup', createStore: inRedis, contents: [...IN_BACKUP, EXPIRED_LABEL], isBackup: true },
];

const PARTS: readonly Part[] = [
  ...STEADY_PARTS,
  { name: 'redis-after-eviction', createStore: inRedis, contents: MARKS },
  { name: 'redis-after-loss', createStore: inRedis, contents: [EMPTIED_REDIS] },
  { name: 'redis-after-crash', createStore: inRedis, contents: [PERMIT], crashes: true },
  {
    name: 'redis-unnoticed-crash',
    createStore: inRedis,
    contents: [UNNOTICED_CRASH],
    crashes: true,
  },
  { name: 'redis-noticed-crash', createStore: inRedis, contents: [UNACCOUNTED_PROCESS] },
  { name: 'redis-after-failover', createStore: inRedis, contents: [SUSPECTED_LOSS] },
  {
    name: 'backup-after-crash',
    createStore: inRedis,
    contents: [OPEN_MARK_IN_BACKUP],
    isBackup: true,
  },
];

/** Writes a sample into a new folder. `program` runs a version of Sluice, by default this one. */
export async function writeSample(folder: string, program?: readonly string[]): Promise<void> {
  for (const part of PARTS) await writePart(folder, part, program);
}

/** Adds one part to the sample in `folder`, like {@link writeSample}. */
export async function writePart(
  folder: string,
  part: Part,
  program?: readonly string[],
): Promise<void> {
  await using store = await part.createStore(WRITTEN_AT);
  await using upstream = await startUpstream(respond);
  await using instances = new AsyncDisposableStack();
  const startInstance = async (): Promise<Gateway> => {
    const config = configOf(part, store, upstream.url);
    const started = instances.use(await startProgram(program, config, store));
    await waitUntilReady(started);
    return started;
  };

  let instance = await startInstance();
  const deployment: Deployment = {
    redis: store.redis,
    stop: async () => assert.equal(await instance.stop(), 0, instance.stderr()),
    crash: () => instance.kill9(),
    async start() {
      instance = await startInstance();
      return new Client(instance);
    },
  };
  for (const content of part.contents) await content.write(new Client(instance), deployment);

  const ofPart = join(folder, part.name);
  mkdirSync(ofPart, { recursive: true });
  if (part.isBackup) await runOnBackup(['backup'], ofPart, instance, program);
  await (part.crashes ? deployment.crash() : deployment.stop());

  if (!part.isBackup) await store.save(ofPart);
  const lines = part.contents.map(({ name }) => `${part.name}/${name}\n`);
  appendFileSync(join(folder, CONTENT_LIST), lines.join(''));
}

/** Returns the parts of a sample, without the contents that were added after it was written. */
export function partsOf(folder: string): readonly Part[] {
  const listed = new Set(readFileSync(join(folder, CONTENT_LIST), 'utf8').trim().split('\n'));
  const parts = PARTS.map((part) => ({
    ...part,
    contents: part.contents.filter(({ name }) => listed.delete(`${part.name}/${name}`)),
  }));
  assert.deepEqual([...listed], [], `nothing checks these contents of ${folder}`);
  return parts.filter(({ contents }) => contents.length > 0);
}

/** Returns the checks that at least one content of a part has. */
export function checksOf({ contents }: Part): readonly Check[] {
  return CHECKS.filter(({ method }) => contents.some((content) => method in content));
}

/**
 * Starts an instance on a copy of one part of a sample, and asserts that it knows all contents.
 * Without `program`, the instance is of this version, and runs inside this process.
 */
export async function checkPart(
  folder: string,
  part: Part,
  { time, method }: Check,
  program?: readonly string[],
): Promise<void> {
  await using store = await part.createStore(time);
  await using upstream = await startUpstream(respond);
  const ofPart = join(folder, part.name);
  if (!part.isBackup) await store.load(ofPart);

  const config = configOf(part, store, upstream.url);
  const clock = systemClockWith({ now: () => systemClock.now() + store.offsetMs });
  await using instance = await (program
    ? startProgram(program, config, store)
    : startInProcess(config, clock));
  await waitUntilReady(instance);
  if (part.isBackup) await runOnBackup(['restore', '--traffic-stopped'], ofPart, instance, program);

  for (const content of part.contents) {
    await content[method]?.(new Client(instance)).catch((cause: unknown) => {
      throw new Error(`${part.name}/${content.name} is not what was stored`, { cause });
    });
  }
  const errors = logLines(instance).filter(({ level }) => level === 'error');
  assert.deepEqual(errors, []);
}

/** Starts a child process whose wall clock agrees with the store. */
function startProgram(
  program: readonly string[] | undefined,
  config: object,
  { offsetMs }: Store,
): Promise<Gateway> {
  const shiftClock = `const { now } = Date; Date.now = () => now() + ${offsetMs};`;
  const env = { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(shiftClock)}` };
  return startAsChildProcess({ ...(program && { program }), config, env });
}

function configOf({ contents }: Part, store: Store, upstreamUrl: string): object {
  const limits = Object.fromEntries(contents.flatMap(({ limits = {} }) => Object.entries(limits)));
  const limitedRoutes = Object.keys(limits).map((name) => ({
    match: { path: [`/${name}`, `/${name}/*`] },
    upstream: 'app',
    limits: [name],
  }));
  return {
    ...store.settings,
    log: { access: 'off' },
    customers: 'header:x-api-key',
    upstreams: { app: { servers: [upstreamUrl] } },
    limits,
    routes: [
      ...limitedRoutes,
      { match: { path: CUSTOMERS_ONLY }, upstream: 'app', requireCustomer: true },
      { upstream: 'app' },
    ],
  };
}

/** Responds like an LLM API to a POST, and never to a path that ends with `/hang`. */
const respond: Handler = async (message, response) => {
  if (message.url?.endsWith('/hang')) return;
  if (message.method !== 'POST') return response.end();

  const { model } = (await json(message)) as { readonly model: string };
  const usage = model === 'silent' ? undefined : { prompt_tokens: 100, completion_tokens: 10 };
  response.setHeader('content-type', 'application/json');
  return response.end(JSON.stringify({ model, choices: [], usage }));
};

async function waitUntilReady({ adminPort }: Pick<Gateway, 'adminPort'>): Promise<void> {
  const isReady = async () => (await request({ port: adminPort, path: '/readyz' })).status === 200;
  await eventually('the instance is ready', isReady);
}
