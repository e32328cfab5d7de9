/** Computes the share of requests that limits in shadow mode would throttle. */

/** @typedef {import('../snapshot/snapshot-schema.ts').SnapshotLimit} Limit */

/** @param {Limit} limit */
export function isShadow({ mode }) {
  return mode === 'shadow';
}

/**
 * Returns the denied share of the last minute's requests, from 0 to 1. It is 0 if it is unknown.
 * @param {Limit} limit
 */
export function deniedShareOf({ traffic }) {
  if (traffic === undefined || traffic.deniedPerSecond === 0) return 0;
  return traffic.deniedPerSecond / (traffic.allowedPerSecond + traffic.deniedPerSecond);
}
