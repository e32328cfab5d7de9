/** What the scenarios of the flood benchmark have in common. */
import type { Running, Setting } from '../contestant.ts';
import { cpuMicroseconds } from '../process.ts';

/** A limit per key and hour that no benchmark reaches. */
export const UNREACHED_LIMIT = 1_000_000_000;

/** One measured value, which becomes a row of the table. */
export interface Figure {
  /** What was measured, with the unit. */
  readonly name: string;
  readonly value: number;
}

/** Measures one round. Rejects if the proxy did not respond as the scenario expects. */
export type Measure = () => Promise<readonly Figure[]>;

/** A kind of traffic under which the proxies are compared. */
export interface FloodScenario {
  readonly id: string;
  readonly title: string;
  /** The number of rounds, unless `--rounds` is given. */
  readonly rounds: number;
  readonly setting: Pick<Setting, 'counters' | 'limit' | 'tls' | 'accessLog'>;
  /**
   * Warms a proxy up, and returns the function that measures it.
   *
   * @param dir A folder for temporary files.
   */
  prepare(proxy: Running, dir: string): Promise<Measure>;
}

/** Returns the CPU time that all processes of a proxy have used so far, in microseconds. */
export function cpuMicrosecondsOf(proxy: Running): number {
  return proxy.pids.reduce((sum, pid) => sum + cpuMicroseconds(pid), 0);
}
