/** Reads which batches a period has, from the members that `usage_restore_state.lua` lists. */
import type { ScriptRunner } from '../../redis/lua-script.ts';
import { scanSet } from './set-scan.ts';

/** The origin of the units of one period. */
export interface StoredBatches {
  /** The number of the last batch of each process. */
  readonly last: Map<string, number>;
  /** The number up to which the batches of a process were lost or restored. The default is 0. */
  readonly after: Map<string, number>;
  /** Whether a restore has added units whose batches are unknown. */
  hasUnknownUnits: boolean;
  /** When the set was created, in Unix milliseconds. It is 0 if version 0.2 has done that. */
  began: number;
}

/** Its score is {@link StoredBatches.began}. */
export const BEGAN_MEMBER = 'process set began';
const MEMBER = /^process (?:(?<last>\S+)|after (?<after>\S+))$/;

/**
 * Scans the set of units of a period. The result is valid unless Redis loses data meanwhile, which
 * the caller must check.
 *
 * @throws StoreError if Redis is unavailable, or another server takes over
 */
export async function readBatches(runner: ScriptRunner, redisKey: string): Promise<StoredBatches> {
  const batches: StoredBatches = {
    last: new Map(),
    after: new Map(),
    hasUnknownUnits: false,
    began: 0,
  };
  for await (const { entries } of scanSet(runner, redisKey)) {
    for (const { member, score } of entries) {
      const { last, after } = MEMBER.exec(member)?.groups ?? {};
      if (member === 'process restore') batches.hasUnknownUnits = true;
      else if (member === BEGAN_MEMBER) batches.began = score;
      else if (last !== undefined) batches.last.set(last, score);
      else if (after !== undefined) batches.after.set(after, score);
    }
  }
  return batches;
}

/** Returns whether a process has added units to the set itself, and not only through a restore. */
export function hasCountedUnits({ last, after }: StoredBatches): boolean {
  return last.entries().some(([process, number]) => number !== after.get(process));
}
