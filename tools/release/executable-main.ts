/** The program of the single-file executable, which starts it in its workers and threads, too. */
import cluster from 'node:cluster';
import { isMainThread } from 'node:worker_threads';

if (cluster.isWorker) void import('../../src/runtime/workers/worker.ts');
else if (!isMainThread) void import('../../src/runtime/reload-thread.ts');
else void import('../../src/main.ts');
