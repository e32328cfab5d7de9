/**
 * Measures the wall time and the CPU time of each test file. A file whose wall time is far above
 * its CPU time mostly waits.
 *
 * Only the process of a file can read its CPU time. That process therefore prints a line, which
 * `reporter.ts` takes out of the output and puts into a table.
 */
import { readFileSync } from 'node:fs';
import type { TestEvent } from 'node:test/reporters';

/** Linux reports CPU times in this unit on all common platforms (`USER_HZ`). */
const TICKS_PER_SECOND = 100;
const LINE = /^(?<file>\S+) took (?<wall>[\d.]+) s, with (?<cpu>[\d.]+) s of CPU time\n$/;

export interface Times {
  readonly wallSeconds: number;
  readonly cpuSeconds: number;
}

const PROCESS_START: Times = { wallSeconds: 0, cpuSeconds: 0 };

/** Returns the times since this process started. On Linux, they include children that have ended. */
export function readTimes(): Times {
  const { user, system } = process.cpuUsage();
  return {
    wallSeconds: process.uptime(),
    cpuSeconds: (user + system) / 1_000_000 + cpuSecondsOfChildren(),
  };
}

/** Prints the times that `file` has taken since `start`. */
export function printTimes(file: string, start = PROCESS_START): void {
  const now = readTimes();
  const wall = (now.wallSeconds - start.wallSeconds).toFixed(2);
  const cpu = (now.cpuSeconds - start.cpuSeconds).toFixed(2);
  process.stderr.write(`${file} took ${wall} s, with ${cpu} s of CPU time\n`);
}

/** Reads `cutime` and `cstime`, the fields 16 and 17 in proc(5). */
function cpuSecondsOfChildren(): number {
  if (process.platform !== 'linux') return 0;

  const stat = readFileSync('/proc/self/stat', 'utf8');
  const fieldsFromThird = stat.slice(stat.lastIndexOf(') ') + 2).split(' ');
  const [userTicks, systemTicks] = fieldsFromThird.slice(13, 15);
  return (Number(userTicks) + Number(systemTicks)) / TICKS_PER_SECOND;
}

/** Collects the lines of {@link printTimes} from the events of a run. */
export class FileTimes {
  readonly #byFile = new Map<string, Times>();

  /** Takes every event of a run. */
  add(event: TestEvent): void {
    const { file, wall, cpu } = parseLine(event) ?? {};
    if (file === undefined) return;
    this.#byFile.set(file, { wallSeconds: Number(wall), cpuSeconds: Number(cpu) });
  }

  /** Yields a table of up to `maxFiles` files, the slowest first, and the sums of all files. */
  *lines(maxFiles: number): Generator<string> {
    if (this.#byFile.size === 0) return;

    const files = [...this.#byFile].sort(([, a], [, b]) => b.wallSeconds - a.wallSeconds);
    yield '     wall        CPU  test file\n';
    for (const [file, times] of files.slice(0, maxFiles)) yield formatRow(file, times);
    if (files.length === 1) return;

    yield formatRow(`all ${files.length} files`, {
      wallSeconds: files.reduce((sum, [, times]) => sum + times.wallSeconds, 0),
      cpuSeconds: files.reduce((sum, [, times]) => sum + times.cpuSeconds, 0),
    });
  }
}

/** Whether an event is a line of {@link printTimes}, and not output of a test. */
export function reportsTimes(event: TestEvent): boolean {
  return parseLine(event) !== undefined;
}

function parseLine({ type, data }: TestEvent): Record<string, string> | undefined {
  return type === 'test:stderr' ? LINE.exec(data.message)?.groups : undefined;
}

function formatRow(name: string, { wallSeconds, cpuSeconds }: Times): string {
  const format = (seconds: number): string => `${seconds.toFixed(1).padStart(7)} s`;
  return `${format(wallSeconds)}  ${format(cpuSeconds)}  ${name}\n`;
}
