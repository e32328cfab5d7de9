/** Checks what becomes of a client's connection when the upstream breaks off. */
import assert from 'node:assert/strict';
import type { StageFixture } from './fixture.ts';
import type { Cell } from './sockets.ts';
import { enter } from './sockets.ts';

/**
 * Brings a link into the stage of a cell, and makes the upstream close its connection. Rejects
 * unless the client learns of it, and Sluice keeps running.
 */
export async function expectCleanBreakOff(fixture: StageFixture, cell: Cell): Promise<void> {
  const { afterBreakOff } = cell.stage;
  assert.ok(afterBreakOff, 'the upstream has no request in this stage');

  const link = await enter(fixture, cell);
  await fixture.breakOffUpstream();
  await afterBreakOff(link, fixture);
  await fixture.catchUp();
  link.close();
}
