/** Follows the 429 of an upstream: the keys of the request pause for as long as it asks. */
import type { Clock } from '../../core/clock.ts';
import { fieldValue } from '../../core/network/http.ts';
import type { Evaluation } from '../evaluation.ts';
import type { RequestDecision } from '../request-decision.ts';
import type { WaitingRoom } from './waiting-room.ts';

/** The longest pause. It bounds the harm of a wrong `Retry-After`, and of a provoked 429. */
const MAX_PAUSE_MS = 60_000;

/** RFC 9110 allows only whole seconds, but some providers send fractions. */
const DECIMAL = /^\d+(?:\.\d+)?$/;
/** All formats of HTTP dates begin with a weekday. `Date.parse` alone would also accept `-5`. */
const WEEKDAY = /^(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun)/;

/**
 * Lets the decision on an allowed request pause the keys of its limits with `follow`. A key without
 * rates is unlimited or exempt, and is not paused.
 */
export function following(
  decision: RequestDecision,
  { demands }: Evaluation,
  { room, clock }: { readonly room: WaitingRoom; readonly clock: Clock },
): RequestDecision {
  const followed = demands.list.filter(({ limit, rates }) => limit.follow && rates.length > 0);
  if (followed.length === 0) return decision;

  const upstreamThrottled = (fields: readonly string[]): void => {
    const pauseMs = Math.min(requestedPauseMs(fields, clock.now()), MAX_PAUSE_MS);
    if (pauseMs === 0) return;
    for (const { limit, keyId } of followed) room.pause(limit.name, keyId, pauseMs);
  };
  return { ...decision, upstreamThrottled };
}

/**
 * Returns the milliseconds for which a response asks its client to pause, or 0 if it has no valid
 * time. `retry-after-ms`, which the APIs of OpenAI and Azure send, is more precise and comes first.
 *
 * @param now the current time in Unix milliseconds
 */
function requestedPauseMs(fields: readonly string[], now: number): number {
  const milliseconds = fieldValue(fields, 'retry-after-ms');
  if (milliseconds !== undefined && DECIMAL.test(milliseconds)) return Number(milliseconds);

  const retryAfter = fieldValue(fields, 'retry-after');
  if (retryAfter !== undefined && DECIMAL.test(retryAfter)) return Number(retryAfter) * 1_000;

  const retryAt = parseHttpDate(retryAfter);
  if (retryAt === undefined) return 0;

  // The clock of the upstream may differ from the clock of this instance.
  const sentAt = parseHttpDate(fieldValue(fields, 'date')) ?? now;
  return Math.max(0, retryAt - sentAt);
}

/** Parses a date of RFC 9110, 5.6.7, into Unix milliseconds. Its asctime format omits `GMT`. */
function parseHttpDate(text: string | undefined): number | undefined {
  if (text === undefined || !WEEKDAY.test(text)) return undefined;

  const time = Date.parse(text.endsWith('GMT') ? text : `${text} GMT`);
  return Number.isNaN(time) ? undefined : time;
}
