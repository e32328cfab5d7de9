/** The limits of the last snapshot, for the views that get only their names from the instance. */

/** @typedef {import('../../snapshot/snapshot-schema.ts').SnapshotLimit} Limit */

/** @type {readonly Limit[]} */
let known = [];

/** @param {readonly Limit[]} limits those of a snapshot that has just arrived */
export function setKnownLimits(limits) {
  known = limits;
}

/**
 * Returns a limit, unless the snapshot has left it out. Limits that throttle are left out last.
 * @param {string} name
 */
export function limitNamed(name) {
  return known.find((limit) => limit.name === name);
}
