/** How an access log is split into lines, and its requests are sorted by time. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { LineSplitter, MAX_LINE } from '../../../../src/extensions/replay/logs/line-splitter.ts';
import type { LogEntry } from '../../../../src/extensions/replay/logs/log-entry.ts';
import { NO_NAMES } from '../../../../src/extensions/replay/logs/log-entry.ts';
import type { TimedRequest } from '../../../../src/extensions/replay/logs/request-sorter.ts';
import { RequestSorter } from '../../../../src/extensions/replay/logs/request-sorter.ts';

describe('lines', () => {
  it('end once if a piece ends between CR and LF', () => {
    const splitter = new LineSplitter();
    const lines = ['a\r', '\n', '\nb\r', 'c'].flatMap((piece) => splitter.push(piece));
    assert.deepEqual([...lines, ...splitter.end()], ['a', '', 'b', 'c']);
  });

  it('that are too long are truncated, and the next one is complete', () => {
    const splitter = new LineSplitter();
    const lines: string[] = [];
    for (let i = 0; i < 100; i++) lines.push(...splitter.push('x'.repeat(10_000)));
    lines.push(...splitter.push('y\nnext\n'));
    assert.deepEqual(
      lines.map((line) => line.length),
      [MAX_LINE + 1, 4],
    );
  });
});

function entry(atMs: number, wholeSecond = false): LogEntry {
  const rest = {
    durationMs: undefined,
    client: '192.0.2.7',
    method: 'GET',
    target: '/',
    host: undefined,
    status: 200,
  };
  return {
    ...rest,
    atMs,
    wholeSecond,
    headers: {},
    known: NO_NAMES,
    masked: NO_NAMES,
    hasQuery: true,
  };
}

function ordered(
  entries: readonly LogEntry[],
  held: number,
): { timed: TimedRequest[]; order: RequestSorter } {
  const order = new RequestSorter(held);
  const timed = entries.flatMap((each, i) => order.push({ entry: each, file: 'f', line: i + 1 }));
  return { timed: [...timed, ...order.end()], order };
}

describe('requests in order', () => {
  const times = fc.array(fc.record({ at: fc.nat(20_000), whole: fc.boolean() }), {
    maxLength: 200,
  });

  it('are all included, and their times never decrease', () => {
    fc.assert(
      fc.property(times, fc.integer({ min: 0, max: 50 }), (list, held) => {
        const entries = list.map(({ at, whole }) => entry(whole ? at - (at % 1_000) : at, whole));
        const { timed } = ordered(entries, held);
        assert.deepEqual(
          timed.map(({ line }) => line).sort((a, b) => a - b),
          entries.map((_, i) => i + 1),
        );
        assert.ok(
          timed.every(({ at }, i) => Number.isInteger(at) && at >= (timed[i - 1]?.at ?? 0)),
        );
      }),
    );
  });

  it('are sorted if few enough lines lie between them', () => {
    fc.assert(
      fc.property(times, (list) => {
        const { timed, order } = ordered(
          list.map(({ at }) => entry(at)),
          200,
        );
        assert.deepEqual(
          timed.map(({ at }) => at),
          list.map(({ at }) => at).sort((a, b) => a - b),
        );
        assert.equal(order.disorder.late, 0);
      }),
    );
  });

  it('that are too late to be sorted keep their place and are counted', () => {
    const { timed, order } = ordered(
      [5_000, 6_000, 7_000, 1_000, 8_000].map((at) => entry(at)),
      1,
    );
    assert.deepEqual(
      timed.map(({ at, line }) => [line, at]),
      [
        [1, 5_000],
        [2, 6_000],
        [4, 6_000],
        [3, 7_000],
        [5, 8_000],
      ],
    );
    assert.deepEqual(order.disorder, { outOfOrder: 1, late: 1, misplaced: 1, latestMs: 5_000 });
  });

  it('are held back in full number if they are ordinary, and in bounded memory if not', () => {
    const heldOf = (targetLength: number, count: number): number => {
      const sorter = new RequestSorter();
      const target = '/'.repeat(targetLength);
      for (let line = 1; line <= count; line++) {
        sorter.push({ entry: { ...entry(line), target }, file: 'f', line });
      }
      return sorter.end().length;
    };

    assert.equal(heldOf(1_500, 25_000), 25_000);
    const held = heldOf(60_000, 2_000);
    assert.ok(held > 500 && held < 700, `${held} requests`);
  });

  it('are spread in parts if a second has very long ones, but not in the next second', () => {
    const long = { ...entry(3_000, true), target: '/'.repeat(60_000) };
    const next = entry(4_000, true);
    const { timed } = ordered([...Array<LogEntry>(300).fill(long), next, next], 100);

    const lastMs = timed.map(({ at }) => at).slice(-4);
    assert.deepEqual(lastMs, [3_996, 3_996, 4_000, 4_500]);
  });

  it('of the same whole second are spread over it, in the order of the log', () => {
    const whole = Array.from({ length: 4 }, () => entry(3_000, true));
    const { timed } = ordered([...whole, entry(3_600), entry(4_000, true)], 100);
    assert.deepEqual(
      timed.map(({ at, line }) => [line, at]),
      [
        [1, 3_000],
        [2, 3_250],
        [3, 3_500],
        [4, 3_750],
        [5, 3_750],
        [6, 4_000],
      ],
    );
  });
});
