/**
 * Runs the cells of the matrix in `sockets.ts` that have once found a fault. Unlike the long test
 * of all cells, it asserts no times: Sluice has to close these connections.
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { withoutLinux, withoutSecondLoopback } from '../../support/machine/machine.ts';
import { heldSockets } from '../../support/machine/proc.ts';
import { expectCleanBreakOff } from './break-off.ts';
import { expectRelease } from './dead-connections.ts';
import { StageFixture } from './fixture.ts';
import type { Bounds } from './flood-target.ts';
import { FloodTarget, Sender } from './flood-target.ts';
import type { Cell } from './sockets.ts';
import { BREAK_OFF_CELLS, DEAD_CELLS, enter, FLOOD_CELLS } from './sockets.ts';

const skip = withoutLinux || withoutSecondLoopback;

/** After an error of TLS, Node.js leaves the socket open, and keeps all further input in memory. */
const TLS_ERRORS = [
  'proxy with TLS / TLSv1.3, after a request / junk',
  'proxy with TLS / TLSv1.2, after a request / junk',
  'proxy with TLS / TLSv1.3, h2 after the preface / junk',
  'envoy with TLS / TLSv1.3, h2 after the preface / junk',
  'upstream with TLS / TLSv1.3, in a response / junk',
  'upstream with TLS / TLSv1.3, in the pool / junk',
];

/** Node.js handles thousands of these messages in one iteration of the event loop. */
const EXPENSIVE_MESSAGES = [
  'proxy with TLS / TLSv1.2, after a request / empty ClientHello',
  'proxy with TLS / TLSv1.3, after a request / key updates',
  'envoy with TLS / TLSv1.2, after a request / empty ClientHello',
  'envoy with TLS / TLSv1.3, after a request / key updates',
  'admin / after a request / requests',
];

/** Each tiny part or frame kept an object in memory: the part itself, or the unread reply to it. */
const TINY_PEER_FRAMES = [
  'peers at a listed address / in a large frame / parts of one byte',
  'peers at a listed address / after the greeting / small frames in parts',
  'peers with a replayed greeting / in a large frame / parts of one byte',
  'peers with a replayed greeting / after the greeting / small frames',
];

/** No further timeout of Node.js watches a connection that has timed out. */
const TIMEOUTS = ['admin / before a request / silence', 'admin / in a header / silence'];

/**
 * Sluice resets the connection when it cuts off a response to HTTP/1.0. Node.js throws for a reset
 * of a TLS socket or a Unix socket. The client, the upstream or a timeout can cause the cut.
 */
const CUT_OFF_STAGES = [
  'proxy with TLS / TLSv1.3, HTTP/1.0 in a response',
  'proxy on a Unix socket / HTTP/1.0 in a response',
];

const MEMORY_ONLY: Bounds = { inputMiB: 256, growthMiB: 96, stallMs: Infinity };

/** `DOSE_BYTES` of a flood must close its connection within `VISITS_TO_CLOSE` requests. */
const DOSE_BYTES = 65_536;
const VISITS_TO_CLOSE = 200;

function cellNamed<T extends Cell>(cells: readonly T[], name: string): T {
  return cells.find((cell) => cell.name === name) ?? assert.fail(`no cell is named "${name}"`);
}

const FLOODS = [...TLS_ERRORS, ...EXPENSIVE_MESSAGES].map((name) => cellNamed(FLOOD_CELLS, name));

for (const [setup, cells] of Map.groupBy(FLOODS, ({ socket }) => socket.setup)) {
  describe(`floods with the setup "${setup}"`, { skip }, () => {
    let target: FloodTarget;
    before(async () => {
      target = await FloodTarget.start(setup);
    });
    after(() => target?.[Symbol.asyncDispose]());

    for (const cell of cells) {
      it(`closes ${cell.name}`, async (t) => {
        const link = await enter(target.fixture, cell);
        t.after(() => link.close());

        link.tcp.pause().write(new Sender(link, cell.flood).take(DOSE_BYTES));
        const deadline = target.visitor.visits.length + VISITS_TO_CLOSE;
        while (heldSockets().has(link.farEnd)) {
          assert.ok(target.visitor.visits.length < deadline, 'the connection is still open');
          await target.visitor.waitForVisits(10);
          assert.ok(target.visitor.isServed);
        }
        await target.fixture.catchUp();
      });
    }

    // One cell is enough, because memory that it left behind would fail all later ones.
    const junk = cells.find(({ name }) => TLS_ERRORS.includes(name));
    it('holds no memory for junk after a TLS error', async () => {
      assert.ok(junk);
      const { isBounded, summary } = await target.flood(junk, MEMORY_ONLY);
      assert.ok(isBounded, summary);
    });
  });
}

describe('floods of a program without the secret of the peers', { skip }, () => {
  let target: FloodTarget;
  before(async () => {
    target = await FloodTarget.start('hostile peer');
  });
  after(() => target?.[Symbol.asyncDispose]());

  for (const name of TINY_PEER_FRAMES) {
    it(`closes ${name}`, async () => {
      const { outcome, summary } = await target.flood(cellNamed(FLOOD_CELLS, name), MEMORY_ONLY);
      assert.equal(outcome, 'closed', summary);
    });
  }
});

it('releases admin connections that have timed out', { skip }, async () => {
  await using fixture = await StageFixture.start('plain');
  await expectRelease(
    fixture,
    TIMEOUTS.map((name) => cellNamed(DEAD_CELLS, name)),
  );
});

for (const stage of CUT_OFF_STAGES) {
  describe(`cuts off ${stage}`, { skip }, () => {
    it('if the upstream breaks off, or the client sends too much', async () => {
      const breakOff = cellNamed(BREAK_OFF_CELLS, `${stage} / the upstream breaks off`);
      await using target = await FloodTarget.start(breakOff.socket.setup);
      await expectCleanBreakOff(target.fixture, breakOff);

      const flood = cellNamed(FLOOD_CELLS, `${stage} / requests`);
      const { outcome, summary } = await target.flood(flood, MEMORY_ONLY);
      assert.equal(outcome, 'closed', summary);
    });

    it('after a timeout', async () => {
      const cell = cellNamed(DEAD_CELLS, `${stage} / silence`);
      await using fixture = await StageFixture.start(cell.socket.setup, '3s');
      await expectRelease(fixture, [cell]);
    });
  });
}

// Sluice would close every flood whose records are wrongly encrypted, and the tests would pass.
it('serves an honest client that writes its records as the floods do', { skip }, async () => {
  await using fixture = await StageFixture.start('TLS');

  for (const version of ['TLSv1.2', 'TLSv1.3'] as const) {
    const link = await fixture.dial('proxy');
    await link.encrypt({ version });
    await link.say('GET /visit ');
    if (version === 'TLSv1.3') link.tcp.write(link.keyUpdate());
    link.tcp.write(link.data('HTTP/1.1\r\nHost: localhost\r\n\r\n'));
    await link.expect('HTTP/1.1 200 ');
  }
});
