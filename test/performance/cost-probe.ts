/**
 * Counts the work of the process that loads this module with `--import`. At each SIGUSR2, it prints
 * a line with `cost`, a space, and the {@link Cost} since the previous signal as JSON.
 */
import { Session } from 'node:inspector/promises';
import { GCProfiler, getHeapStatistics } from 'node:v8';
import { isMainThread } from 'node:worker_threads';
import { systemClock } from '../../src/base/clock.ts';
import { systemRandom } from '../../src/base/random.ts';
import { ignoreRequestTimes } from '../support/instances/ignore-request-times.ts';

export interface Cost {
  /** Calls of the functions of Sluice and its dependencies, without those of Node.js. */
  readonly calls: number;
  /** Bytes allocated on the JavaScript heap, also by Node.js, and including garbage. */
  readonly bytes: number;
}

/** The calls of this probe and its helpers do not count. */
const TESTS_URL = new URL('..', import.meta.url).href;

const session = new Session();
const collections = new GCProfiler();
let usedBytesAtStart = 0;

function startCountingBytes(): void {
  collections.start();
  usedBytesAtStart = getHeapStatistics().used_heap_size;
}

/** Returns the growth of the heap, plus what the garbage collector has freed meanwhile. */
function stopCountingBytes(): number {
  let bytes = getHeapStatistics().used_heap_size - usedBytesAtStart;
  for (const { beforeGC, afterGC } of collections.stop().statistics) {
    bytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
  }
  return bytes;
}

/** Returns the number of calls, and resets it. */
async function takeCalls(): Promise<number> {
  const { result } = await session.post('Profiler.takePreciseCoverage');
  return result
    .filter(({ url }) => url.startsWith('file:') && !url.startsWith(TESTS_URL))
    .flatMap(({ functions }) => functions)
    .reduce((sum, { ranges }) => sum + (ranges[0]?.count ?? 0), 0);
}

async function report(): Promise<void> {
  // Reading the calls allocates memory, which must not count.
  const bytes = stopCountingBytes();
  const cost: Cost = { calls: await takeCalls(), bytes };
  process.stdout.write(`cost ${JSON.stringify(cost)}\n`);
  startCountingBytes();
}

// Threads inherit `--import`.
if (isMainThread) {
  // The share of requests that diagnosis samples depends on their rate, and so on the speed of the
  // machine. With this number, every request is in the sample, as in a gateway with little traffic.
  systemRandom.next = () => 0;
  // Periodic tasks are not part of a request. Some run every 20 or 50 ms, so on a slow machine they
  // would add to every round, including the cheapest.
  systemClock.every = () => ({ cancel() {} });
  // Without optimizing compilers, the machine decides whether an ordinary request counts as slow.
  ignoreRequestTimes();

  session.connect();
  await session.post('Profiler.enable');
  await session.post('Profiler.startPreciseCoverage', { callCount: true });
  startCountingBytes();
  process.on('SIGUSR2', () => void report());
}
