import { eventually } from './eventually.ts';
import type { VirtualClockForSockets } from './virtual-clock-for-sockets.ts';

const STEP_MS = 20;

/**
 * Advances the clock in small steps until the work has ended, and returns the milliseconds that
 * this took on the clock. Pauses of a busy machine do not count, because the clock only moves while
 * this process runs. A wait for another process does count, so bound the result only if
 * the work needs no reply from a server.
 */
export async function virtualDurationOf(
  clock: VirtualClockForSockets,
  work: () => PromiseLike<unknown>,
): Promise<number> {
  const startedAt = clock.monotonic();
  const result = Promise.resolve(work());
  let hasEnded = false;
  void Promise.allSettled([result]).then(() => {
    hasEnded = true;
  });

  await eventually(
    'the work has ended',
    () => {
      if (!hasEnded) clock.advance(STEP_MS);
      return hasEnded;
    },
    { every: STEP_MS },
  );
  await result;
  return clock.monotonic() - startedAt;
}
