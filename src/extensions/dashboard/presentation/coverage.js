/** Describes which instances a snapshot covers, and which are missing. */
import { count, plural } from './format.js';

/** @typedef {import('../snapshot/snapshot-schema.ts').Snapshot} Snapshot */

/**
 * Explains why instances are missing. The string is empty if that is normal, or if none is missing.
 * @param {Snapshot} snapshot
 */
export function fleetWarning({ fleet }) {
  const { error, unresponsive = 0 } = fleet ?? {};
  if (error !== undefined) {
    return `Only this instance is shown. The others cannot be asked: ${error}.`;
  }
  return unresponsive > 0 ? `Incomplete: no data from ${plural(unresponsive, 'instance')}.` : '';
}

/**
 * Names the instances that `traffic` covers.
 * @param {Snapshot} snapshot
 * @returns {string} all 3 instances
 */
export function trafficScope(snapshot) {
  const { scope, instances, knownInstances } = snapshot.traffic;
  if (scope === 'instance') return 'this instance';
  if (scope === 'all') return `all ${count(instances)} instances`;

  const part = `${count(instances)} of ${count(knownInstances)} instances`;
  return scope === 'sample' ? `a sample of ${part}` : part;
}

/**
 * Names the instances that `traffic` covers, unless they are all, as the checkbox already states.
 * @param {Snapshot} snapshot
 * @returns {string} on 2 of 3 instances
 */
export function scopeNote(snapshot) {
  return snapshot.traffic.scope === 'all' ? '' : `on ${trafficScope(snapshot)}`;
}

/**
 * Says how many instances have sent their status, and which instances may lack a row.
 * @param {Snapshot} snapshot
 * @returns {string[]} whole sentences
 */
export function answeredLines(snapshot) {
  const { statuses, fleet, store } = snapshot;
  if (statuses === undefined) return [];

  const { answered, inTransition, fingerprints, instances } = statuses;
  const same = answered > 1 ? ', all with the same fingerprint of limits and routes' : '';
  const agreement =
    fingerprints > 1 ? `, with ${count(fingerprints)} different fingerprints` : same;
  const lines = [`${plural(answered, 'instance')} answered${agreement}.`];
  if (fleet?.sampledFrom !== undefined) {
    lines.push(`They are a sample of a fleet of ${plural(fleet.sampledFrom, 'instance')}.`);
  }
  if (inTransition > 0) {
    lines.push(`${plural(inTransition, 'other is', 'others are')} starting or shutting down.`);
  }
  if (instances.length < answered + inTransition)
    lines.push(`Only the worst ${instances.length} are listed.`);
  if (fleet !== undefined && fleet.error === undefined) {
    const source = store === undefined ? 'its peers' : 'Redis';
    const advice = 'so compare this number with your replicas';
    lines.push(`An instance that is down or cannot reach ${source} has no row, ${advice}.`);
  }
  return lines;
}
