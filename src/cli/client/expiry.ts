/** Reads the flags `--for` and `--expires`, which say when a record ends. */
import { systemClock } from '../../base/clock.ts';
import { DURATION_HINT, parseDuration } from '../../base/units.ts';
import { usageError } from '../program.ts';

const DATE = /^\d{4}-\d\d-\d\d$/;
/** Matches a date and time with a time zone (RFC 3339). */
const DATE_TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)$/;

/** The flags for the end of a block or an override. A command has at most one of them. */
export interface ExpiryFlags {
  /** A duration, such as `1h`. */
  readonly for?: string;
  /** A date or a time, as {@link parseExpires} reads it. */
  readonly expires?: string;
}

/**
 * Returns the end of a block or an override in ISO 8601 and UTC, or `undefined` without a flag.
 * @throws SluiceError SLUICE_USAGE if the flag is invalid, or the time is not in the future
 */
export function expiryOf(flags: ExpiryFlags): string | undefined {
  if (flags.for !== undefined) return expiryAfter(flags.for);
  if (flags.expires === undefined) return undefined;

  const end = new Date(parseExpires(flags.expires));
  checkDay(flags.expires.slice(0, 'YYYY-MM-DD'.length));
  if (Number.isNaN(end.getTime())) {
    throw usageError('--expires: there is no such time (check the hour, the minute and the zone)');
  }
  if (end.getTime() > systemClock.now()) return end.toISOString();
  throw usageError(
    `--expires: ${end.toISOString()} is in the past ` +
      '(use a later time; a date alone means the start of that day in UTC)',
  );
}

/**
 * Returns a time with its zone. A date alone stands for 00:00 UTC, the start of that day.
 * @throws SluiceError SLUICE_USAGE if the text is neither a date nor such a time
 */
export function parseExpires(text: string): string {
  if (DATE_TIME.test(text)) return text;
  if (!DATE.test(text)) {
    throw usageError(
      '--expires: use a date, such as 2030-01-31 for 00:00 UTC on that day, ' +
        'or a time with a zone, such as 2030-01-31T18:00:00+01:00',
    );
  }

  checkDay(text);
  return `${text}T00:00:00Z`;
}

/** @throws SluiceError SLUICE_USAGE for a day such as February 30, which `Date` moves to March */
function checkDay(day: string): void {
  const date = new Date(day);
  if (!Number.isNaN(date.getTime()) && date.toISOString().startsWith(day)) return;
  throw usageError('--expires: there is no such day (write the year, the month, and then the day)');
}

/** @throws SluiceError SLUICE_USAGE if the text is not a duration, or no date is that late */
function expiryAfter(duration: string): string {
  const ms = parseDuration(duration);
  if (!ms) throw usageError(`--for: ${DURATION_HINT}`);

  const end = new Date(systemClock.now() + ms);
  if (Number.isNaN(end.getTime())) {
    throw usageError('--for: the duration is too long (use a shorter one, such as 365d)');
  }
  return end.toISOString();
}
