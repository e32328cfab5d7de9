/** Lets the admin API find out which keys have usage, without knowing how it is stored. */
import type { StoredUsage } from '../../accounts/account-state.ts';
import type { RedisUsage } from './redis-usage.ts';
import { periodOf } from './redis-usage.ts';

/** Returns the search for keys in the usage that Redis holds. */
export function storedUsageOf(usage: Pick<RedisUsage, 'tables' | 'completeness'>): StoredUsage {
  return {
    async search(period, candidates) {
      const keys = await usage.tables.keysWithUsage(period, candidates);
      const gap = (await usage.completeness()).gapIn(period, periodOf(period));
      return { keys, isIncomplete: gap !== undefined };
    },
  };
}
