import type { Clock } from '../../core/clock.ts';
import { pagesOf } from '../../core/pages.ts';
import type { Random } from '../../core/random.ts';
import type { ScriptRunner } from '../../sharing/redis/lua-script.ts';
import { loadScript } from '../../sharing/redis/lua-script.ts';
import type { RedisKeys } from '../../sharing/redis/redis-keys.ts';
import type { Entry, Records } from './records.ts';

/**
 * Records per call. Writes take longer, and checks of limits wait for them. The first is the same
 * as in `records.lua`.
 */
const READ = 500;
const WRITTEN = 100;
/**
 * If Redis has lost records, an instance writes its own back within this time, but not all
 * instances at once.
 */
const RESTORE_MS = 5_000;

/** Shares records through Redis. */
export function syncWithRedis(
  records: Records,
  { clock, random }: { readonly clock: Clock; readonly random: Random },
  runner: ScriptRunner,
  keys: RedisKeys,
): void {
  const script = loadScript('records');
  /** The highest version that was read. */
  let last = 0;
  /** Of the records in Redis, at the last sync. */
  let digest: number | undefined;
  /** Monotonic time. */
  let restoreAt = Number.POSITIVE_INFINITY;

  /**
   * Writes entries, and merges all that are new. Resolves with the digest of the records in Redis.
   */
  async function exchange(entries: readonly Entry[]): Promise<number> {
    const written = entries.flatMap(([id, version, value]) => [id, version, JSON.stringify(value)]);
    for (;;) {
      const args = [last, ...written.splice(0)];
      const run = (): Promise<unknown> => runner.run(script, [keys.recordIds, keys.records], args);
      // Unlike a check, it can be repeated, and one of a hundred pages may take too long.
      const [current, ...members] = (await run().catch(run)) as [number, ...string[]];
      const found: Entry[] = [];
      for (let i = 0; i < members.length; i += 2) {
        const [id = '', value = 'null'] = (members[i] ?? '').split(/ (.*)/s, 2);
        found.push([id, Number(members[i + 1]), JSON.parse(value)]);
      }
      records.merge(found);
      last = found.at(-1)?.[1] ?? last;
      // Obsolete records were not merged.
      for (const [id, version] of found) if (!records.has(id)) written.push(id, version, '');
      if (found.length < READ && written.length === 0) return current;
    }
  }

  async function write(entries: Iterable<Entry>): Promise<void> {
    for (const page of pagesOf(entries, WRITTEN)) await exchange(page);
  }

  records.put = (changes) => write(changes.map(([id, value]) => [id, 0, value]));
  records.sync = async () => {
    const before = digest;
    digest = await exchange([]);
    const now = clock.monotonic();
    if (digest === records.digest) restoreAt = Number.POSITIVE_INFINITY;
    // While another instance restores them, the digest changes.
    else if (digest !== before) restoreAt = now + random.next() * RESTORE_MS;
    if (now < restoreAt) return;
    restoreAt = now + RESTORE_MS;
    last = 0;
    await write(records.entries());
  };
}
