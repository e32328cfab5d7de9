/** Runs simulations on all cores. */
import { once } from 'node:events';
import { availableParallelism } from 'node:os';
import { isMainThread, parentPort, Worker } from 'node:worker_threads';
import type { Measures, Run } from './simulate.ts';

/** A run of the lab, and what was measured in it. */
export interface Result {
  readonly run: Run;
  readonly measures: Measures;
  /** If the measures are means, these are the measures of each seed. */
  readonly samples?: readonly Measures[];
}

/** Yields the results in the order of the runs, each as soon as it is known. */
export async function* simulateAll(runs: readonly Run[]): AsyncGenerator<Result> {
  const jobs = runs.map((run) => ({ run, outcome: Promise.withResolvers<Measures>() }));
  const queue = [...jobs];

  const work = async (): Promise<void> => {
    const thread = new Worker(new URL(import.meta.url));
    for (let job = queue.shift(); job !== undefined; job = queue.shift()) {
      thread.postMessage(job.run);
      // Rejects if the thread fails.
      const [measures] = await once(thread, 'message');
      job.outcome.resolve(measures);
    }
    await thread.terminate();
  };
  const threads = Math.min(runs.length, availableParallelism());
  const working = Promise.all(Array.from({ length: threads }, work));

  for (const { run, outcome } of jobs) {
    // A failed thread ends the wait with its error.
    await Promise.race([outcome.promise, working]);
    yield { run, measures: await outcome.promise };
  }
  await working;
}

if (!isMainThread) {
  // The main thread does not load the limiter, so that it starts the other threads sooner.
  const { simulate } = await import('./simulate.ts');
  parentPort?.on('message', async (run: Run) => parentPort?.postMessage(await simulate(run)));
}
