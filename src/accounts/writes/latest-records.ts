/**
 * The one rule for when a request fetches the latest records.
 *
 * A change takes up to a second to reach another instance, and behind a load balancer, a caller's
 * next request is often faster. Fetching before each request would be simple, but one peer that
 * hangs would then stop all signups and delay all blocks. So the records in memory decide, unless
 * the answer is a 404 or a 409, or depends on more than the one record that the store compares.
 * `modes.ts` states the need of each entrance. `needOf` in `write.ts` raises it for some changes.
 */
import { CONFLICT, NOT_FOUND } from '../../base/network/statuses.ts';
import type { Records } from '../../customers/records/records.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';

/**
 * When to fetch the latest records, and what a failed fetch means:
 *
 * - `ifRefused`: Only before a 404 or a 409, which becomes a 503 if the fetch fails.
 * - `ifPossible`: Always, but a request that is not refused passes even if the fetch fails.
 * - `always`: Always, and the response is a 503 if the fetch fails.
 */
export type Need = 'ifRefused' | 'ifPossible' | 'always';

/** The result of {@link onLatestRecords}. */
interface Decided<Result> {
  readonly result: Result;
  /** Whether a fetch was needed, and has failed or has not completed the first load. */
  readonly mayBeOutdated: boolean;
}

/** This cursor sorts after the IDs of all clients. */
const AFTER_ALL_CLIENTS = '~';

/**
 * Runs `decide` on records that are recent enough.
 *
 * @param decide changes nothing, because it can run twice
 * @param needOf returns the need that only the result reveals
 * @throws ProblemError 503 if the latest records are needed and unavailable, or as `decide` does
 */
export async function onLatestRecords<Result>(
  records: Records,
  need: Need,
  decide: () => Result | Promise<Result>,
  needOf: (result: Result) => Need = () => need,
): Promise<Decided<Result>> {
  if (need === 'ifRefused') {
    const first = await unlessRefused(decide, needOf);
    if (first?.need === 'ifRefused') return { result: first.result, mayBeOutdated: false };
  }

  if (await fetchLatest(records)) return { result: await decide(), mayBeOutdated: false };

  const second = need === 'always' ? undefined : await unlessRefused(decide, needOf);
  if (second === undefined || second.need === 'always') throw outdatedRecords();
  return { result: second.result, mayBeOutdated: true };
}

/** Resolves with whether the instance now has all records. */
async function fetchLatest(records: Records): Promise<boolean> {
  return (await records.catchUp()) && !records.awaitsFirstSync;
}

/** Resolves with undefined instead of a refusal that newer records could change. */
async function unlessRefused<Result>(
  decide: () => Result | Promise<Result>,
  needOf: (result: Result) => Need,
): Promise<{ readonly result: Result; readonly need: Need } | undefined> {
  try {
    const result = await decide();
    return { result, need: needOf(result) };
  } catch (error) {
    const status = error instanceof ProblemError ? error.problem.status : undefined;
    if (status === NOT_FOUND || status === CONFLICT) return undefined;
    throw error;
  }
}

/**
 * Fetches the latest records for a request whose need is `always`, and that changes no record.
 *
 * @param outcome as for {@link outdatedRecords}
 * @throws ProblemError 503 if any record may still be missing or outdated
 */
export async function requireLatestRecords(records: Records, outcome?: string): Promise<void> {
  requireRecords(records);
  if (!(await fetchLatest(records))) throw outdatedRecords(outcome);
}

/** @throws ProblemError 503 if any record may still be missing */
export function requireRecords(
  records: Records,
  hint = 'try again, or check its connection to Redis or to its peers',
): void {
  if (!records.awaitsFirstSync) return;

  throw new ProblemError({
    status: 503,
    detail: 'this instance has not loaded its records yet',
    hint,
  });
}

/**
 * Refuses a page of clients that may be incomplete. The page after all clients is always empty.
 * `sluice block` requests it to recognize Sluice, and must work before the records are loaded.
 *
 * @throws ProblemError 503 if a record of the page may still be missing
 */
export function requireClientsAfter(after: string, records: Records): void {
  if (after !== AFTER_ALL_CLIENTS) requireRecords(records);
}

/**
 * Creates the error that replaces a 404 or a 409 if the records may be outdated.
 * @param outcome what has happened, if the request was carried out in part
 */
export function outdatedRecords(outcome = 'nothing was changed'): ProblemError {
  return new ProblemError({
    status: 503,
    detail: `${outcome}, because this instance cannot fetch the latest changes of records`,
    hint: 'try again, or check its connection to Redis or to its peers',
  });
}
