/** Turns the errors of the demo's servers into one line for a person. */
import { PATIENCE_MS } from '../../test/support/time/patience.ts';

/** A log record in JSON. The first record of a truncated log lacks its beginning. */
const LOG_RECORD = /\S*":.*\}$/gm;
/** The fields in which Sluice and etcd describe an event. */
const DESCRIPTION = /"(?:msg|reason|error)":("(?:[^"\\]|\\.)*")/g;

/**
 * Returns the error to report for a start that has failed after `elapsedMs`. A broken server exits
 * at once, and a slow server reaches the deadline that every step of the start has.
 */
export function startFailure(error: unknown, elapsedMs: number): unknown {
  if (elapsedMs < PATIENCE_MS) return error;

  const advice = 'the machine is too busy to start the demo: close other programs and try again';
  return new Error(`${advice}\n${messageOf(error)}`);
}

/** Returns all lines of an error as one, because the error of a server ends with its log. */
export function messageOf(error: unknown): string {
  const message = error instanceof Error ? error.message : String(error);
  return message
    .replaceAll(LOG_RECORD, describeRecord)
    .trim()
    .replaceAll(/\s*\n\s*/g, '; ');
}

function describeRecord(record: string): string {
  const texts = [...record.matchAll(DESCRIPTION)].map(([, quoted]) => JSON.parse(`${quoted}`));
  return texts.join(', ');
}
