/** Lets the admin API find out which keys have usage, without knowing how it is stored. */
import type { StoredUsage } from '../../accounts/account-state.ts';
import type { RedisUsage } from './redis-usage.ts';

/** Returns the search for keys in the usage that Redis holds. */
export function storedUsageOf({ tables }: Pick<RedisUsage, 'tables'>): StoredUsage {
  return {
    keysAmong: (period, keys) => tables.keysWithUsage(period, keys),
    async *allKeys(period) {
      for await (const page of tables.read([[period]], 'key')) yield page.map(({ key }) => key);
    },
  };
}
