/** The time of the instance. It decides when records end, and the browser's clock may be wrong. */

const HOUR_MS = 3_600_000;
/** A snapshot is at most this old when it arrives, because its request times out. */
const MAX_DELAY_MS = 10_000;

/**
 * How far the clock of the instance is ahead of the browser's clock.
 * @type {number | undefined}
 */
let offsetMs;

/** @param {string} at the time of a snapshot that has just arrived */
export function setServerTime(at) {
  const measuredMs = Date.parse(at) - Date.now();
  // A slow snapshot must not turn the time back: a second override for one hour would then end
  // before the first one, and be refused.
  const isOnlyLate =
    offsetMs !== undefined && measuredMs < offsetMs && measuredMs > offsetMs - MAX_DELAY_MS;
  if (!isOnlyLate) offsetMs = measuredMs;
}

/**
 * Returns the time that the instance will have after a delay, in ISO 8601.
 * @param {number} ms
 */
export function serverTimeAfter(ms) {
  return new Date(Date.now() + (offsetMs ?? 0) + ms).toISOString();
}

/**
 * @param {string} hours the choice in a form; empty for no end
 * @returns {string | undefined} the value of `expires` for a record
 */
export function expiryAfter(hours) {
  return hours === '' ? undefined : serverTimeAfter(Number(hours) * HOUR_MS);
}
