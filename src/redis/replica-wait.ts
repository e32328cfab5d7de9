/** Waits until a replica of Redis has a write, so that a failover to that replica keeps it. */
import type { Clock } from '../base/clock.ts';
import { sleep } from '../base/clock.ts';
import { StoreError } from '../base/errors.ts';
import type { ScriptRunner } from './lua-script.ts';
import { loadScript } from './lua-script.ts';

/** Replicas report their offset once a second, so this leaves time for a late report. */
const MAX_WAIT_MS = 3_000;
const POLL_MS = 50;

/** Matches a replica in INFO, in any state. `redis-cli --rdb` is listed too, with the port 0. */
const REPLICA = /^slave\d+:(?!.*\bport=0\b).*\boffset=(\d+)/gm;

/** A write that has given a member of a sorted set a score. Later writes only raise the score. */
export interface ScoreWrite {
  readonly key: string;
  readonly member: string;
  readonly score: number;
}

/** What a primary reports about its replication. */
interface Replication {
  /** The primary can lack the write after a failover. */
  readonly hasWrite: boolean;
  /** Offsets can be compared only under the same ID, which a failover changes. */
  readonly id: string | undefined;
  readonly offset: number;
  readonly replicaOffsets: readonly number[];
}

/**
 * Resolves with true when a replica has a write that the primary has confirmed. Resolves with false
 * if the primary lists no replica, or does not permit INFO.
 *
 * @throws StoreError if no replica reports the write in time, or if Redis is unavailable
 */
export async function waitForReplica(
  runner: Pick<ScriptRunner, 'run'>,
  clock: Clock,
  write: ScoreWrite,
): Promise<boolean> {
  const deadline = clock.monotonic() + MAX_WAIT_MS;
  let needed: Replication | undefined;
  for (;;) {
    const isLastPoll = clock.monotonic() >= deadline;
    const current = await readReplication(runner, write).catch((error: unknown) => {
      // One timeout among many calls is likely.
      if (isLastPoll || !(error instanceof StoreError)) throw error;
    });
    if (current === undefined) {
      await sleep(clock, POLL_MS);
      continue;
    }
    if (!current.hasWrite) throw failure('Redis has lost it');
    if (needed === undefined && current.replicaOffsets.length === 0) return false;

    // A replica whose connection breaks meanwhile leaves the list, but can still take over.
    if (needed === undefined || needed.id !== current.id) needed = current;
    const { offset } = needed;
    if (current.replicaOffsets.some((reached) => reached >= offset)) return true;

    if (isLastPoll) throw failure('no replica of Redis has confirmed it');
    await sleep(clock, POLL_MS);
  }
}

async function readReplication(
  runner: Pick<ScriptRunner, 'run'>,
  { key, member, score }: ScoreWrite,
): Promise<Replication> {
  const reply = await runner.run(loadScript('replication'), [key], [member]);
  const [storedScore, info] = reply as [score: string, info: string];
  return {
    hasWrite: Number(storedScore) >= score,
    id: /^master_replid:(\w+)/m.exec(info)?.[1],
    offset: Number(/^master_repl_offset:(\d+)/m.exec(info)?.[1] ?? 0),
    replicaOffsets: Array.from(info.matchAll(REPLICA), ([, offset]) => Number(offset)),
  };
}

function failure(reason: string): StoreError {
  return new StoreError('SLUICE_STORE_TIMEOUT', reason, { store: 'redis' });
}
