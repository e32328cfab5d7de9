/** Finds the dead connections that Sluice never releases. */

import type { Link } from '../../support/clients/hostile-link.ts';
import { heldSockets } from '../../support/machine/proc.ts';
import { eventually } from '../../support/time/eventually.ts';
import type { StageFixture } from './fixture.ts';
import type { DeadCell } from './sockets.ts';
import { enter } from './sockets.ts';

/**
 * Leaves a dead connection for each cell, and rejects with the names of those that Sluice still
 * holds at the deadline. All cells wait for their timeouts together.
 */
export async function expectRelease(
  fixture: StageFixture,
  cells: readonly DeadCell[],
): Promise<void> {
  let held: { readonly name: string; readonly link: Link }[] = [];
  for (const cell of cells) {
    const link = await enter(fixture, cell);
    link.tcp.pause();
    if (cell.behavior === 'half-close') link.tcp.end();
    held.push({ name: cell.name, link });
    // Sluice must not take this connection from its pool for the next cell.
    await fixture.catchUp();
  }

  const check = (): true => {
    const sockets = heldSockets();
    held = held.filter(({ link }) => sockets.has(link.farEnd));
    if (held.length === 0) return true;
    throw new Error(`it holds\n${held.map(({ name }) => name).join('\n')}`);
  };
  await eventually('Sluice releases every dead connection', check, { every: 1_000 });

  // A process that has ended holds no connection either.
  await fixture.catchUp();
}
