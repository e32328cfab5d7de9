/** Checks what becomes of a connection whose last bytes arrive together with a reset. */

import { descriptorOf, filesOf } from '../../support/machine/proc.ts';
import { eventually } from '../../support/time/eventually.ts';
import type { StageFixture } from './fixture.ts';
import type { FloodCell } from './sockets.ts';
import { enter } from './sockets.ts';

/** The kernel takes this many bytes without waiting for a reader. */
const LAST_BYTES = 20_000;

/**
 * Brings a link into the stage of a cell, and sends the start of the flood together with a reset.
 * Rejects unless Sluice closes its socket, and keeps running.
 */
export async function expectCleanReset(fixture: StageFixture, cell: FloodCell): Promise<void> {
  const link = await enter(fixture, cell);
  await fixture.catchUp();
  // After the reset, the kernel no longer lists the socket under its addresses.
  const descriptor = descriptorOf(link.farEnd);

  await link.resetWith(cell.flood(link, 0).subarray(0, LAST_BYTES), fixture.pid);
  await eventually('Sluice closes its socket', () => !filesOf(fixture.pid).includes(descriptor));
  await fixture.catchUp();
}
