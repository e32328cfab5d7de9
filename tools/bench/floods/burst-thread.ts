/** Runs one burst in a thread, so that its work does not delay the clients that are measured. */
import { parentPort, workerData } from 'node:worker_threads';
import { runBurst } from './burst.ts';

parentPort?.postMessage(await runBurst(Number(workerData)));
