/**
 * Decides whether a request goes on after its client has left. Most applications keep working on
 * such a request, so a client could otherwise evade a limit by hanging up.
 */
import type { Passed } from './request-decision.ts';
import type { SenderDemand } from './sender.ts';

/** Returns whether an enforced limit needs the response header, even if the client does not. */
export function needsResponse({ sender }: Passed): boolean {
  return sender?.limits.some(({ demand }) => isNeededBy(demand)) ?? false;
}

function isNeededBy({ limit, key, rates, billedBy }: SenderDemand): boolean {
  if (limit.shadow) return false;
  // A meter computes the cost from the response, or applies `charge` to its status.
  if (billedBy === 'meter') return true;

  // A permit that is shared, or that has a queue, protects the application. Any other permit is
  // released immediately, so that a client gets no 429 for reloading a page with a long poll.
  const hasPermit = rates.some(({ policy }) => policy.algorithm === 'concurrency');
  return hasPermit && (limit.waitMs > 0 || limit.granularityOf(key) === 'shared');
}
