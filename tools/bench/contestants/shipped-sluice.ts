/** Starts Sluice as the image and the chart do, with the configuration of the README. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { copyFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { startAsChildProcess } from '../../../test/support/instances/gateway-process.ts';
import { end, spawnOwned } from '../../../test/support/machine/child.ts';
import { limitMemory } from '../../../test/support/machine/memory-limit.ts';
import { eventually } from '../../../test/support/time/eventually.ts';
import type { Running, Setting } from '../contestant.ts';
import { README_RATES } from '../contestant.ts';
import { outputTo } from './sluice.ts';

/** V8 writes a line to the log for each full collection. Workers inherit these options. */
const TRACE_FULL_COLLECTIONS = ['--trace-gc', '--trace-gc-ignore-scavenger'];

/** The section `limits` of a configuration. The only route has all of these limits. */
export type Limits = Readonly<Record<string, { readonly key: string; readonly rate: string }>>;

export const README_LIMITS = {
  'per-key': { key: 'header:x-api-key|ip', rate: `${README_RATES.perKey}/1m` },
  'per-address': { key: 'ip', rate: `${README_RATES.perAddress}/1m` },
} satisfies Limits;

/** The bundle of a checkout, and the environment variables of its Dockerfile. */
export interface Image {
  readonly main: string;
  readonly env: Readonly<Record<string, string>>;
}

/** The resources of an instance. */
export interface Pod {
  readonly workers: number;
  /** The limit of its control group. With 0, it runs without a group. */
  readonly memoryMib: number;
}

/** Builds a checkout into `dir`, so that later changes to the checkout do not affect a run. */
export function buildImage(checkout: string, dir: string): Image {
  const build = JSON.stringify(pathToFileURL(join(checkout, 'tools/build.ts')));
  const dist = join(dir, 'dist');
  const script = `await (await import(${build})).buildBundles(${JSON.stringify(dist)})`;
  execFileSync(process.execPath, ['--input-type=module', '--eval', script], { cwd: checkout });
  copyFileSync(join(checkout, 'package.json'), join(dir, 'package.json'));

  const dockerfile = readFileSync(join(checkout, 'Dockerfile'), 'utf8');
  const variables = dockerfile.matchAll(/^ENV (\w+)="?(.*?)"?$/gm);
  const env = Object.fromEntries(variables.map(([, name, value]) => [name, value]));
  assert('NODE_OPTIONS' in env, 'the Dockerfile sets no NODE_OPTIONS');
  return { main: join(dist, 'main.js'), env };
}

/** Resolves when the instance is ready. Its standard output goes to `access.log` in `dir`. */
export async function startShippedSluice(
  setting: Pick<Setting, 'dir' | 'upstream' | 'clusterPorts'>,
  image: Image,
  pod: Pod,
  limits: Limits = README_LIMITS,
): Promise<Running> {
  await using cleanup = new AsyncDisposableStack();

  // As in a pod, a process outside the group copies the log from a pipe to a file. Otherwise, the
  // page cache of that file would count toward the memory limit.
  const pipe = join(setting.dir, 'stdout');
  execFileSync('/usr/bin/mkfifo', [pipe]);
  const copy = ['-c', 'exec cat "$0" > "$1"', pipe, join(setting.dir, 'access.log')];
  const collector = spawnOwned('/bin/sh', copy, { stdio: 'ignore' });
  cleanup.defer(async () => void (await end(collector, 'SIGTERM')));

  const memory = pod.memoryMib > 0 ? limitMemory(pod.memoryMib * 1024 ** 2) : undefined;
  cleanup.use(memory);
  const gateway = cleanup.use(
    await startAsChildProcess({
      env: { ...image.env, SLUICE_WARM_UP: 'on' },
      program: [...outputTo(pipe), process.execPath, ...TRACE_FULL_COLLECTIONS, image.main],
      cwd: setting.dir,
      config: configOf(setting, pod, limits),
      ...(memory && { memory }),
    }),
  );
  const { url, port, pid, adminUrl } = gateway;
  await eventually('Sluice is ready', async () => (await fetch(`${adminUrl}/readyz`)).ok);

  const started = cleanup.move();
  return { origin: url, port, pids: [pid], adminUrl, stop: () => started.disposeAsync() };
}

function configOf(
  { clusterPorts, upstream }: Pick<Setting, 'upstream' | 'clusterPorts'>,
  { workers }: Pod,
  limits: Limits,
): object {
  assert(clusterPorts !== undefined, 'the configuration of the README needs a Cluster');
  return {
    workers,
    trustedProxies: ['127.0.0.1'],
    redis: { cluster: clusterPorts.map((port) => `redis://127.0.0.1:${port}`), keyPrefix: 'shop' },
    customers: 'header:x-api-key',
    upstreams: { shop: { servers: [upstream.origin] } },
    routes: [{ name: 'api', upstream: 'shop', limits: Object.keys(limits) }],
    limits,
  };
}
