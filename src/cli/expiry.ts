/** Reads the flag `--for` of `sluice block` and `sluice quota`. */
import { systemClock } from '../base/clock.ts';
import { DURATION_HINT, parseDuration } from '../base/units.ts';
import { usageError } from './program.ts';

/**
 * Returns the time at which a record of this duration ends, in ISO 8601.
 * @throws SluiceError SLUICE_USAGE if the text is not a duration, or no date is that late
 */
export function expiryAfter(duration: string): string {
  const ms = parseDuration(duration);
  if (!ms) throw usageError(`--for: ${DURATION_HINT}`);

  const end = new Date(systemClock.now() + ms);
  if (Number.isNaN(end.getTime())) {
    throw usageError('--for: the duration is too long (use a shorter one, such as 365d)');
  }
  return end.toISOString();
}
