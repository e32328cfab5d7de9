/** Judges the snapshot of this instance by the rules of the dashboard, for other instances. */
import type { Readiness } from '../../../admin/admin-deps.ts';
import type { DashboardDeps } from '../dashboard-deps.ts';
import type { InstanceState } from '../snapshot/snapshot.ts';
import { snapshot, withoutFleet } from '../snapshot/snapshot.ts';
import type { InstanceStatus } from './instance-status.ts';
import { MAX_DETAILS, MAX_LINE_LENGTH } from './instance-status.ts';
import { judge } from './rules/verdict.ts';

/**
 * The titles for the states in which an instance is not ready during a rollout. If these states
 * counted as problems, each rollout would raise an alarm on all instances.
 */
const TRANSITIONS = new Map<Readiness['transition'], string>([
  ['starting', 'Starting'],
  ['draining', 'Shutting down'],
]);

/**
 * Returns the status of this instance. It asks no other instance, and no store.
 * @param state the current state, if the caller already has it
 */
export function ownStatus(deps: DashboardDeps, state?: InstanceState): InstanceStatus {
  const identity = {
    id: deps.instance,
    adminPort: deps.adminPort(),
    version: deps.version,
    fingerprint: deps.fingerprint(),
  };

  const title = TRANSITIONS.get(deps.readiness().transition);
  if (title !== undefined) {
    return { ...identity, inTransition: true, level: 'info', title, details: [], otherProblems: 0 };
  }

  const own = withoutFleet(deps, state ?? snapshot(deps, undefined, undefined));
  const verdict = judge({ ...own, scopes: [] }, deps.errors);
  const { level, problems } = verdict;
  // Without problems, the row has the title of the verdict, such as "No problems".
  const worst = problems.find((problem) => problem.level === level) ?? { ...verdict, details: [] };
  return {
    ...identity,
    inTransition: false,
    level,
    title: worst.title.slice(0, MAX_LINE_LENGTH),
    details: worst.details.slice(0, MAX_DETAILS).map((line) => line.slice(0, MAX_LINE_LENGTH)),
    otherProblems: Math.max(0, problems.length - 1),
  };
}
