/** Shortens a history that violates a guarantee, so that a person can follow it. */
import type { History } from './history.ts';

/** Removes events, half of them first, then single ones, as long as the history still fails. */
export async function shrinkHistory(
  history: History,
  fails: (shorter: History) => Promise<boolean>,
): Promise<History> {
  let shortest = history;
  for (let size = Math.ceil(history.events.length / 2); ; ) {
    const before = shortest.events.length;
    for (let at = 0; at < shortest.events.length; ) {
      const shorter = { ...shortest, events: shortest.events.toSpliced(at, size) };
      if (await fails(shorter)) shortest = shorter;
      else at += size;
    }
    if (size === 1 && shortest.events.length === before) return shortest;
    size = Math.max(1, Math.floor(size / 2));
  }
}
