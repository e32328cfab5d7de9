/** Sets the options of V8's garbage collector and compiler that a running process can change. */
import { setFlagsFromString } from 'node:v8';
import { hasRoomForGarbage, memoryLimits } from '../overload/memory-limits.ts';

/**
 * V8 does not promise to keep an option, or that a running process may change it. Add a major
 * version of Node.js only after `test/runtime/v8-options.system-test.ts` has passed with it.
 */
const TESTED_NODE_VERSIONS: readonly number[] = [22, 24, 26];

/**
 * Sets each option for this process, unless the command line of Node.js has a value for it. Each
 * worker has to call it, too, because Node.js does not accept these options in `NODE_OPTIONS`. The
 * library must not call it, because the process belongs to the application.
 *
 * Call it at the end of the startup. Once an option has changed, V8 rejects cached code, even for
 * the modules of Node.js, so modules take longer to load.
 *
 * @param processes the number of processes that share the container or machine
 */
export function setV8Options(processes: number): void {
  if (!TESTED_NODE_VERSIONS.includes(Number.parseInt(process.versions.node, 10))) return;

  if (hasRoomForGarbage(memoryLimits(processes).processBytes)) {
    letHeapDouble();
    inlineMoreCalls();
  }
  turnOffPretenuring();
}

/**
 * Lets the heap double between two full garbage collections.
 *
 * By default, V8 starts a full collection whenever a quiet heap has grown by a few MiB, and each
 * collection stalls requests. At 1,000 requests per second, there were 15 collections per minute
 * and the p99 was 51 ms. With this option, there were 2, and the p99 was 7 ms. The limit of the
 * heap stays the same, and V8 still collects earlier as the heap nears it.
 */
function letHeapDouble(): void {
  if (!isSetByUser('heap-growing-percent')) setFlagsFromString('--heap-growing-percent=100');
}

/**
 * Makes V8 create the objects of requests in the young generation, where they are cheap to collect.
 *
 * If most objects from one place in the code survive a collection, V8 creates the later objects of
 * that place directly in the old generation, which it calls pretenuring. A short backlog in a new
 * process is enough to trigger that for the objects of requests. After the backlog, the old
 * generation then keeps filling several times as fast, so full collections are more frequent.
 */
function turnOffPretenuring(): void {
  if (isSetByUser('allocation-site-pretenuring')) return;
  setFlagsFromString('--no-allocation-site-pretenuring');
}

/**
 * Lets the optimizing compiler inline more calls into one function.
 *
 * A request passes hundreds of small functions. By default, V8 inlines 920 bytes of bytecode into a
 * function, and beyond that only the tiniest ones, up to a total of 4,600 bytes. This gives all
 * calls the larger budget. The compiler needs more memory for it while it runs.
 */
function inlineMoreCalls(): void {
  if (isSetByUser('max-inlined-bytecode-size-cumulative')) return;
  setFlagsFromString('--max-inlined-bytecode-size-cumulative=4600');
}

/** Whether the command line has the option. V8 accepts underscores in place of hyphens. */
function isSetByUser(name: string): boolean {
  return process.execArgv.some((argument) => argument.replaceAll('_', '-').includes(name));
}
