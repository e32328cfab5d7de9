/**
 * Loads a changed configuration file and compares it with the running one, in a separate thread,
 * because 10,000 routes take a second of CPU time.
 */

import { getAsset, isSea } from 'node:sea';
import { deserialize, serialize } from 'node:v8';
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads';
import type { Clock } from '../base/clock.ts';
import { mapInSteps } from '../base/clock.ts';
import { SluiceError } from '../base/errors.ts';
import type { Config } from '../config/config.ts';
import { formatConfigError } from '../config/config-errors.ts';
import type { QuickResult } from '../config/quick-config.ts';
import { joinParts, partsOf } from '../config/reload/config-parts.ts';
import type { ReloadPlan } from '../config/reload/plan-reload.ts';
import { diffConfigs, planReload } from '../config/reload/plan-reload.ts';
import type { PrivateListener } from '../config/secrets/listener-tokens.ts';
import { closedListenersOf } from '../config/secrets/listener-tokens.ts';
import type { ConfigSource } from './config-source.ts';
import { loadFromFile, loadFromFlags } from './config-source.ts';

/** Input of the thread. `name` distinguishes it from other threads that import this file. */
interface Task {
  readonly name: 'sluice-reload';
  readonly source: ConfigSource;
  readonly lastLoaded: readonly Buffer[];
  readonly closedListeners: readonly PrivateListener[];
}

/** The loaded file and the plan, or the errors of the file. Messages have one line each. */
type ReloadResult =
  | { readonly loaded: Config; readonly plan: ReloadPlan; readonly warnings: readonly string[] }
  | { readonly errors: readonly string[] };

/**
 * Loads `source` and plans the reload, see {@link planReload}. Rejects if the thread fails, for
 * example for lack of memory. The configurations are copies, which are not frozen.
 */
export async function planInThread(
  source: ConfigSource,
  running: Config,
  lastLoaded: Config,
  clock: Clock,
): Promise<ReloadResult> {
  const sent = await mapInSteps(clock, partsOf(lastLoaded), serialize);
  const closedListeners = closedListenersOf(running);
  const task: Task = { name: 'sluice-reload', source, lastLoaded: sent, closedListeners };
  const result = await new Promise<ReturnType<typeof run>>((resolve, reject) => {
    // A single-file executable has no files, but contains its program as an asset.
    const program = isSea() ? getAsset('main.cjs', 'utf8') : new URL(import.meta.url);
    const thread = new Worker(program, { eval: isSea(), workerData: task });
    let answer: ReturnType<typeof run> | undefined;
    thread.once('message', (message) => {
      answer = message;
    });
    thread.once('error', reject);
    // The thread frees its heap when it exits, and applying a large file needs that memory.
    thread.once('exit', (code) => {
      if (answer !== undefined) return resolve(answer);

      const message = `the thread that loads the configuration exited with code ${code}`;
      reject(new SluiceError('SLUICE_WORKER', message));
    });
    // The thread must not delay a shutdown.
    thread.unref();
  });
  if ('errors' in result) return result;

  const loaded = joinParts(await mapInSteps(clock, result.loaded, deserialize));
  return { loaded, plan: planReload(running, loaded, result.changes), warnings: result.warnings };
}

/** Runs in the thread. Configurations travel in parts, so that the main thread can pause. */
function run({ source, lastLoaded, closedListeners }: Task) {
  const result = load(source, closedListeners);
  if ('errors' in result) return result;
  const { config: loaded, warnings } = result;
  const changes = diffConfigs(joinParts(lastLoaded.map(deserialize)), loaded);
  return { loaded: Array.from(partsOf(loaded), serialize), changes, warnings };
}

function load(source: ConfigSource, closedListeners: readonly PrivateListener[]): QuickResult {
  if (!('file' in source)) return loadFromFlags(source);
  const options = { ...source, isReload: true, closedListeners };
  const result = loadFromFile(source.file, process.env, options);
  if ('errors' in result) return { errors: result.errors.map(formatConfigError) };
  return { config: result.config, warnings: result.warnings.map(formatConfigError) };
}

const task = isMainThread ? undefined : (workerData as Partial<Task> | undefined);
if (task?.name === 'sluice-reload') parentPort?.postMessage(run(task as Task));
