/** Reports that customers or usage are missing, although all servers may work. */
import type { SnapshotData } from '../../snapshot/snapshot-schema.ts';
import type { Problem } from '../verdict-schema.ts';
import { bad, warn } from './problem.ts';

export function recordProblems({ store, noCustomers }: SnapshotData): Problem[] {
  if (store?.isTooSmall) return [tooSmallProblem()];
  if (noCustomers === undefined) return [];

  const effect = 'Routes with requireCustomer respond to every request with a 401';
  if (noCustomers === 'none-left') {
    const nextStep =
      'All customers have expired or were removed. Add them with sluice customer add';
    return [bad('No customers are left', effect, nextStep)];
  }

  // A first installation looks the same as a fleet that has lost everything.
  const nextStep =
    'If you had customers before, check ' +
    `${store ? 'redis.url, redis.keyPrefix and the persistence of Redis' : 'the data directory'}` +
    ', and run sluice restore before you add or import any. Otherwise, add customers with ' +
    'sluice customer add';
  return [warn('No customers are registered', effect, nextStep)];
}

function tooSmallProblem(): Problem {
  return bad(
    'Redis cannot hold all customers and blocks',
    'It keeps evicting or refusing them, so instances that have started since then lack some',
    'Raise maxmemory, and set maxmemory-policy noeviction. Until then, restart no instance, ' +
      'because it may have the only complete copy',
  );
}

/** This is only a warning, because requests are not affected, and it can last for two periods. */
export function usageProblems({ usageGap }: SnapshotData): Problem[] {
  if (usageGap === undefined) return [];

  // The times stay in UTC, as in the usage list.
  const [from, to] = [usageGap.from, usageGap.to].map((time) => time.replace(/\.\d+/, ''));
  return [
    warn(
      'Usage for invoices may be missing',
      `The current or the last period may lack usage from ${from} to ${to}`,
      'If Redis has lost data, first restore your backup. Before you send invoices, find the ' +
        'marked rows with sluice usage list, add what is missing with sluice usage adjust, and ' +
        'run sluice usage acknowledge',
    ),
  ];
}
