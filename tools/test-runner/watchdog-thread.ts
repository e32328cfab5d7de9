/** Enforces the deadlines of `watchdog.ts`, even while a test blocks the main thread. */
import { writeSync } from 'node:fs';
import { parentPort } from 'node:worker_threads';
import { killDescendants } from '../../test/support/machine/descendants.ts';
import type { Deadline } from './watchdog.ts';

/** In a thread, `process.stderr` depends on the main thread. */
const STDERR = 2;

let timer: NodeJS.Timeout | undefined;

parentPort?.on('message', ({ ms, reason }: Deadline) => {
  clearTimeout(timer);
  timer = setTimeout(() => {
    writeSync(STDERR, `${reason}\n`);
    killDescendants();
    process.kill(process.pid, 'SIGKILL');
  }, ms);
});
