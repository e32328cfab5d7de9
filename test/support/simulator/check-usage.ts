/**
 * Checks the usage for invoices at the end of a history: no unit counts twice, and none is missing
 * unless a period is marked as incomplete.
 */
import type { PlayedHistory } from './play-history.ts';
import { addressOfClient } from './play-history.ts';

/** Returns the violated guarantees, one sentence for each. */
export function* violationsOfUsage({ usage, requests }: PlayedHistory): Generator<string> {
  if (usage === undefined) return;

  for (const [client, ofClient] of Map.groupBy(requests, (request) => request.client)) {
    const ended = ofClient.filter(({ settledAt }) => Number.isFinite(settledAt));
    const used = ended.reduce((sum, { units }) => sum + units, 0);
    const rows = usage.rows.filter(([key]) => key.endsWith(addressOfClient(client)));
    const billed = rows.reduce((sum, [, units]) => sum + units, 0);

    const what = `usage of client ${client}: ${billed} units instead of ${used}`;
    if (billed > used) yield what;
    if (billed < used && !usage.isIncomplete) yield `${what}, and not marked as incomplete`;
  }
}
