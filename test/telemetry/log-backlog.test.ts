/** The log after its reader has paused: what a backlog costs, and how it is written. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { afterEach, describe, it, mock } from 'node:test';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { createLogger } from '../../src/telemetry/log.ts';
import { withoutLinux } from '../support/machine/machine.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';

/** Linux never mixes writes of up to this many bytes with the writes of other processes. */
const PIPE_BUF = 4_096;
const MIB = 2 ** 20;

const directory = temporaryFolder('backlog');
afterEach(() => {
  mock.restoreAll();
  syncBuiltinESMExports();
});

function numberedLines(count: number, filler = 'x'.repeat(300)): string[] {
  return Array.from({ length: count }, (_, i) => `${i} ${filler}\n`);
}

/** Starts a log whose writes go to a reader that the test controls. The reader starts paused. */
function startLog(t: TestContext, destination: 'pipe' | 'other') {
  const pipe = join(directory, t.name);
  if (destination === 'pipe') execFileSync('mkfifo', [pipe]);
  const fd = fs.openSync(destination === 'pipe' ? pipe : '/dev/null', 'r+');
  const clock = new VirtualClock();
  const sink = createLogger({ level: 'info', destination: fd, clock });

  const reader = { errorCode: 'EAGAIN' as string | undefined, maxBytes: MIB };
  const writes: Buffer[] = [];
  const failure = new Error('the write has failed');
  const accept = (_fd: number, bytes: Buffer): number => {
    if (reader.errorCode !== undefined) throw Object.assign(failure, { code: reader.errorCode });
    const accepted = bytes.subarray(0, reader.maxBytes);
    writes.push(accepted);
    return accepted.length;
  };
  const threadJobs: (() => void)[] = [];
  mock.method(fs, 'writeSync', accept);
  mock.method(fs, 'write', (_fd: number, bytes: Buffer, done: (...result: unknown[]) => void) => {
    threadJobs.push(() => {
      if (reader.errorCode === undefined) done(null, accept(fd, bytes));
      else done(Object.assign(failure, { code: reader.errorCode }), 0);
    });
  });
  syncBuiltinESMExports();
  t.after(() => fs.closeSync(fd));
  // The flush at the exit would wait for a paused reader, in a virtual time that never passes.
  process.off('exit', sink.flush);

  return {
    sink,
    reader,
    writes,
    text: () => Buffer.concat(writes).toString(),
    add(lines: readonly string[]): void {
      for (const line of lines) sink.writeAccess?.(line);
    },
    /** Plays iterations of the event loop that take 10 ms each. */
    iterate(count: number): void {
      for (let i = 0; i < count; i++) {
        clock.advance(10);
        for (const job of threadJobs.splice(0)) job();
      }
    },
  };
}

describe('a backlog in front of a pipe', { skip: withoutLinux }, () => {
  it('shrinks even if one iteration of the event loop adds many lines', (t) => {
    const log = startLog(t, 'pipe');
    log.add(numberedLines(1_000));
    log.reader.errorCode = undefined;
    log.add(numberedLines(1_500));
    assert.ok(log.text().split('\n').length > 2_480);
  });

  it('is written in bounded steps', (t) => {
    const log = startLog(t, 'pipe');
    log.add(numberedLines(10_000));
    log.reader.errorCode = undefined;
    log.add(numberedLines(20));
    log.iterate(1);
    assert.ok(log.writes.length >= 16 && log.writes.length < 100, `${log.writes.length} writes`);
  });

  it('is written in pieces that other workers cannot interrupt, in any alphabet', (t) => {
    const log = startLog(t, 'pipe');
    const lines = numberedLines(200, '订单'.repeat(100));
    log.add(lines);
    log.reader.errorCode = undefined;
    log.iterate(100);

    assert.equal(log.text(), lines.join(''));
    for (const bytes of log.writes) {
      assert.ok(bytes.length <= PIPE_BUF, `${bytes.length} bytes`);
      assert.ok(bytes.toString().endsWith('\n'));
    }
  });

  it('keeps no buffer in memory that it shares with other data', (t) => {
    const log = startLog(t, 'pipe');
    log.add(numberedLines(20));
    log.reader.errorCode = undefined;
    log.iterate(1);
    const [bytes] = log.writes;
    assert.ok(bytes);
    assert.equal(bytes.buffer.byteLength, bytes.length);
  });
});

for (const destination of ['pipe', 'other'] as const) {
  const name = destination === 'pipe' ? 'the event loop' : 'a thread';

  describe(`a backlog that ${name} writes`, { skip: withoutLinux }, () => {
    it('stays in order with very long lines and partial writes', (t) => {
      const log = startLog(t, destination);
      const lines = [...numberedLines(2, 'é'.repeat(40_000)), ...numberedLines(200)];
      log.add(lines);
      log.iterate(3);
      log.reader.errorCode = undefined;
      log.reader.maxBytes = 3_001;
      log.iterate(200);
      assert.ok(log.text() === lines.join(''));
    });

    it('holds 16 MiB, counts the other lines, and then has room again', (t) => {
      const log = startLog(t, destination);
      log.add(numberedLines(5_000, 'é'.repeat(1_900)));
      log.reader.errorCode = undefined;
      log.iterate(1_000);
      log.add(numberedLines(100));
      log.iterate(100);

      const written = Buffer.concat(log.writes).toString('latin1');
      assert.equal(Math.round(written.length / MIB), 16);
      assert.equal(written.split('\n').length - 1 + log.sink.dropped(), 5_100);
      assert.ok(written.endsWith(numberedLines(100).join('')));
    });

    it('counts as dropped if the reader leaves', (t) => {
      const log = startLog(t, destination);
      log.add(numberedLines(1_000));
      log.reader.errorCode = 'EPIPE';
      log.iterate(1);
      assert.equal(log.sink.dropped(), 1_000);
    });

    it('is complete and in order after a shutdown', async (t) => {
      const log = startLog(t, destination);
      const lines = numberedLines(1_000);
      log.add(lines);
      log.reader.errorCode = undefined;
      const drained = log.sink.drain();
      log.iterate(1);
      await drained;
      assert.ok(log.text() === lines.join(''));
    });
  });
}

it('a shutdown does not wait for a thread whose write never returns', async () => {
  mock.method(fs, 'write', () => {});
  syncBuiltinESMExports();
  const clock = new VirtualClock();
  const file = join(directory, 'hanging-disk');
  const sink = createLogger({ level: 'info', destination: file, clock });
  for (const line of numberedLines(200)) sink.writeAccess?.(line);

  const drained = sink.drain();
  clock.advance(1_000);
  await drained;
  sink.close();
  assert.equal(fs.statSync(file).size, 0);
});
