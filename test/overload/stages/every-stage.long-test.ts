/**
 * No input ends Sluice or harms other clients, in any stage of any connection.
 *
 * The test brings each socket from which Sluice reads into each stage, over TCP, TLS and Unix
 * sockets. It then floods the socket, stops sending, sends a reset together with the last bytes, or
 * makes the upstream break off. It checks Sluice from outside: its resident memory, its CPU time,
 * whether it releases dead connections, and whether it logs a bug.
 *
 * For a new listener, add a row to the matrix in `sockets.ts`. If a cell finds a fault, add it to
 * `known-faults.system-test.ts`. To run some floods, and see their measurements:
 *
 *     npx node --test --test-name-pattern='^admin / ' test/overload/stages/every-stage.long-test.ts
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { withoutLinux, withoutSecondLoopback } from '../../support/machine/machine.ts';
import { cpuMs } from '../../support/machine/proc.ts';
import { expectCleanBreakOff } from './break-off.ts';
import { expectRelease } from './dead-connections.ts';
import { StageFixture } from './fixture.ts';
import type { Bounds, FloodResult } from './flood-target.ts';
import { FloodTarget } from './flood-target.ts';
import { expectCleanReset } from './last-bytes.ts';
import type { FloodCell } from './sockets.ts';
import { BREAK_OFF_CELLS, DEAD_CELLS, FLOOD_CELLS, RESET_CELLS } from './sockets.ts';

const skip = withoutLinux || withoutSecondLoopback;

const BOUNDS: Bounds = { inputMiB: 64, growthMiB: 48, stallMs: 250 };

/**
 * Garbage, also that of earlier cells, takes memory and causes pauses, but does not double with
 * four times the input. A cell that exceeds `BOUNDS` therefore has to keep these bounds in a new
 * process.
 */
const BOUNDS_OF_LONG_FLOOD: Bounds = { ...BOUNDS, inputMiB: 256, growthMiB: 96 };

/**
 * This flood may delay the visitor, but has to keep all other bounds. See "A hostile program at the
 * address of a listed peer" in test/edge-cases.md.
 */
const DOCUMENTED_STALL = 'peers at a listed address / after the greeting / small frames';

describe('a flood is bounded', { skip }, () => {
  let target: FloodTarget | undefined;

  async function stopTarget(): Promise<void> {
    await target?.[Symbol.asyncDispose]();
    target = undefined;
  }

  /** Floods the process of the previous cell, unless that has another setup or was harmed. */
  async function flood(cell: FloodCell, bounds: Bounds): Promise<FloodResult> {
    if (target?.setup !== cell.socket.setup) await stopTarget();
    target ??= await FloodTarget.start(cell.socket.setup);
    let result: FloodResult | undefined;
    try {
      result = await target.flood(cell, bounds);
      return result;
    } finally {
      if (!result?.isBounded) await stopTarget();
    }
  }

  before(() => assert.ok(cpuMs(process.pid) > 0, 'the kernel does not report CPU time'));
  after(stopTarget);

  for (const cell of FLOOD_CELLS) {
    const mayStall = cell.socket.mayStall === true || cell.name === DOCUMENTED_STALL;
    const isAcceptable = ({ isBounded, outcome }: FloodResult): boolean =>
      isBounded || (outcome === 'stalls the visitor' && mayStall);

    it(cell.name, async (t) => {
      let result = await flood(cell, BOUNDS);
      t.diagnostic(result.summary);
      if (!isAcceptable(result) && result.outcome !== 'loses the visitor') {
        result = await flood(cell, BOUNDS_OF_LONG_FLOOD);
        t.diagnostic(`in a new process, ${result.summary}`);
      }
      assert.ok(isAcceptable(result), result.summary);
    });
  }
});

for (const [setup, cells] of Map.groupBy(BREAK_OFF_CELLS, ({ socket }) => socket.setup)) {
  describe(`a client learns of a failed upstream with the setup "${setup}"`, { skip }, () => {
    let fixture: StageFixture;
    before(async () => {
      fixture = await StageFixture.start(setup);
    });
    after(() => fixture?.[Symbol.asyncDispose]());

    for (const cell of cells) it(cell.name, () => expectCleanBreakOff(fixture, cell));
  });
}

for (const [setup, cells] of Map.groupBy(RESET_CELLS, ({ socket }) => socket.setup)) {
  describe(`the last bytes arrive with a reset with the setup "${setup}"`, { skip }, () => {
    let fixture: StageFixture;
    before(async () => {
      fixture = await StageFixture.start(setup);
    });
    after(() => fixture?.[Symbol.asyncDispose]());

    for (const cell of cells) it(cell.name, () => expectCleanReset(fixture, cell));
  });
}

describe('dead connections are released', { skip, concurrency: true }, () => {
  for (const [setup, cells] of Map.groupBy(DEAD_CELLS, ({ socket }) => socket.setup)) {
    it(`${cells.length} cells with the setup "${setup}"`, async () => {
      await using fixture = await StageFixture.start(setup, '3s');
      await expectRelease(fixture, cells);
    });
  }
});
