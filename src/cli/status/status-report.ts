/**
 * Prepares the verdict of an instance for a terminal, which has neither links nor buttons. The
 * sentences of its problems come from `extensions/dashboard/status/rules/`.
 */
import assert from 'node:assert/strict';
import { printable } from '../../base/text/printable.ts';
import { formatTable } from '../../base/text/table.ts';
import {
  answeredLines,
  fleetWarning,
  trafficScope,
} from '../../extensions/dashboard/presentation/coverage.js';
import {
  SIGNS,
  statusCells,
  withShortTimes,
} from '../../extensions/dashboard/presentation/problem-text.js';
import type { Snapshot } from '../../extensions/dashboard/snapshot/snapshot-schema.ts';
import type { Problem } from '../../extensions/dashboard/status/verdict-schema.ts';

/** The result of `sluice status`, as `--json` prints it. */
export interface StatusReport {
  readonly instance: string;
  readonly host: string;
  /** The URL of the admin listener. */
  readonly url: string;
  /** The worst level of all problems, or else `good` or `info`. */
  readonly level: Problem['level'];
  /** The first line of the dashboard. */
  readonly title: string;
  readonly problems: readonly ReportedProblem[];
  readonly healthy: readonly string[];
  readonly notes: readonly string[];
  /** Present only with `--fleet`. */
  readonly fleet?: FleetReport;
}

type ReportedProblem = Pick<Problem, 'level' | 'title' | 'details'>;

type Statuses = NonNullable<Snapshot['statuses']>;

interface FleetReport extends Pick<Statuses, 'answered' | 'fingerprints' | 'instances'> {
  /** Whether the instances that have answered are a sample of a large fleet. */
  readonly sample: boolean;
  /** Whether the report includes the status and the traffic of all known instances. */
  readonly complete: boolean;
  readonly details: readonly string[];
}

/**
 * Replaces the buttons that block a part of a crowd. It is not a command to paste, because clients
 * choose their user agent, and a block can lock out real visitors.
 */
const BLOCK_HINT =
  'List networks and user agents with sluice top --crowd. ' +
  'If no real visitor uses one, stop it with sluice block';

const ALONE = 'This instance uses neither Redis nor peers, so it knows no other instances.';
const COLUMNS = ['instance', 'version', 'fingerprint', 'worst problem'];

/** Presents the snapshot that the admin listener at `url` has sent. */
export function statusReport(snapshot: Snapshot, url: string, asksFleet: boolean): StatusReport {
  const { level, title, problems, healthy, notes } = snapshot.verdict;
  return {
    instance: snapshot.instance,
    host: snapshot.host,
    url,
    level,
    title,
    problems: problems.map((problem) => reportedProblem(problem, url, snapshot.at)),
    healthy,
    notes,
    ...(asksFleet && { fleet: fleetReport(snapshot) }),
  };
}

/** Returns a line that names `--fleet`, or `undefined` if the instance knows no others. */
export function fleetHint({ store, peers, peersLeftOut }: Snapshot): string | undefined {
  const otherMembers = peers.peers.filter(({ state }) => state !== 'gone').length + peersLeftOut;
  const instances = Math.max(otherMembers + 1, store?.instances ?? 1);
  if (instances === 1) return undefined;
  return `This judges only one of ${instances} instances. To judge all of them, add --fleet.`;
}

function reportedProblem(problem: Problem, url: string, at: string): ReportedProblem {
  const { level, title, link, suspects } = problem;
  const details = withShortTimes(problem.details, at);
  if (suspects !== undefined) details.push(BLOCK_HINT);
  if (link !== undefined) details.push(`${link.text} (${url}/${link.href})`);
  return { level, title, details };
}

function fleetReport(snapshot: Snapshot): FleetReport {
  const { statuses, traffic, fleet, at } = snapshot;
  assert(statuses !== undefined, 'a snapshot of the fleet has statuses');
  const { answered, withoutStatus, fingerprints, instances } = statuses;

  const warning = fleetWarning(snapshot);
  const isCovered = warning === '' && traffic.instances >= traffic.knownInstances;
  const details = [
    ...answeredLines(snapshot),
    snapshot.hasFleetTop ? '' : ALONE,
    isCovered ? '' : `The answer is incomplete: it covers ${trafficScope(snapshot)}.`,
    warning,
  ];
  return {
    answered,
    sample: fleet?.sampledFrom !== undefined,
    complete: isCovered && withoutStatus === 0,
    fingerprints,
    instances: instances.map((row) => ({ ...row, details: withShortTimes(row.details, at) })),
    details: details.filter((line) => line !== ''),
  };
}

/** Returns the report as paragraphs, without the control characters that clients may have sent. */
export function statusText(report: StatusReport): string {
  const { instance, host, url, level, title, problems, notes, fleet } = report;
  const scope = fleet !== undefined && level === 'good' ? ' on the instances that answered' : '';
  const entries = problems.length > 0 ? problems : [{ level, title: title + scope, details: [] }];
  const paragraphs = [
    [`Instance ${instance} on ${host} (${url})`],
    ...entries.map(problemLines),
    notes,
    fleet === undefined ? [] : tableLines(fleet.instances),
    fleet?.details ?? [],
  ];
  return paragraphs
    .filter((lines) => lines.length > 0)
    .map((lines) => lines.map(printable).join('\n'))
    .join('\n\n');
}

function problemLines({ level, title, details }: ReportedProblem): string[] {
  return [`${SIGNS[level]} ${title}`, ...details.map((line) => `  ${line}`)];
}

function tableLines(instances: Statuses['instances']): string[] {
  return formatTable(COLUMNS, instances.map(statusCells)).trimEnd().split('\n');
}
