/** Formats the results of the benchmark as a Markdown table, with one column for each size. */
import { heartbeatWaitMs } from '../../../src/redis/fleet-timing.ts';
import { recoveryMs } from '../../../src/redis/recovery-timing.ts';
import { QUOTA } from './instance.ts';
import type { FleetResult, FleetSettings, Phase, RestartPhase } from './measure-fleet.ts';
import { NODES, OUTAGE_MS } from './measure-fleet.ts';
import type { NodeLoad } from './node-load.ts';

const MEGABYTE = 1_000_000;

type PhaseName = 'idle' | 'traffic' | 'restart' | 'busiestKeys';

/** One row of the table. */
interface Row {
  readonly title: string;
  /** Returns the cell of a fleet. `all` has the fleets from which a cell may be extrapolated. */
  cellOf(fleet: FleetResult, all: readonly FleetResult[]): string;
}

const ROWS: readonly Row[] = [
  loadRow('idle: calls per second and instance', 'idle', (nodes, instances) => [
    sumOf(nodes, 'callsPerSecond') / instances,
  ]),
  loadRow('idle: calls per second in all', 'idle', (nodes) => [sumOf(nodes, 'callsPerSecond')]),
  loadRow('idle: new connections per second', 'idle', (nodes) => [
    sumOf(nodes, 'newConnectionsPerSecond'),
  ]),
  loadRow('idle: CPU of each node, %', 'idle', cpuOfEach),
  loadRow('connections of a node', 'idle', (nodes) => [maxOf(nodes, 'connections')]),
  loadRow('light traffic: CPU of each node, %', 'traffic', cpuOfEach),
  loadRow('light traffic: memory of a node, MB', 'traffic', (nodes) => [
    maxOf(nodes, 'memoryBytes') / MEGABYTE,
  ]),
  loadRow('with busiest keys: CPU of each node, %', 'busiestKeys', cpuOfEach),
  restartRow('restart: CPU of each node, %', ({ nodes }) => formatAll(cpuOfEach(nodes))),
  { title: 'restart: recovery time', cellOf: recoveryOf },
  restartRow(
    'restart: excess, quota used up',
    ({ excess, excessBound }) => `${excess['used-up']} (≤ ${excessBound})`,
  ),
  restartRow(
    'restart: excess, quota half used',
    ({ excess, excessBound }) => `${excess['half-used']} (≤ ${excessBound})`,
  ),
  restartRow('restart: units of a quota that are lost', ({ lostUnits }) => format(lostUnits)),
  restartRow(
    'restart: counters that are back',
    ({ counters }) => `${format(counters.after)} of ${format(counters.before)}`,
  ),
  restartRow(
    'restart: fallbacks on the other nodes',
    ({ otherNodes }) => `${format(otherNodes.fallbacks)} of ${format(otherNodes.checks)}`,
  ),
  { title: 'lag of the benchmark: p99 / maximum, ms', cellOf: lagOf },
];

/** Returns the table and its conditions. A result without phases is a size to extrapolate. */
export function formatResults(
  fleets: readonly FleetResult[],
  settings: FleetSettings,
  machine: string,
): string {
  const lines = [
    ['instances', ...fleets.map(({ instances }) => format(instances))],
    ['---', ...fleets.map(() => '---:')],
    ...ROWS.map((row) => [row.title, ...fleets.map((fleet) => row.cellOf(fleet, fleets))]),
  ];
  const table = lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n');
  return [table, conditionsOf(settings, machine), ...fleets.flatMap(remarksOn)].join('\n\n');
}

/**
 * A row with the load of Redis. Without a valid measurement, the load of the largest smaller fleet
 * is extrapolated.
 */
function loadRow(
  title: string,
  name: PhaseName,
  numbersOf: (nodes: readonly NodeLoad[], instances: number) => readonly number[],
): Row {
  const cellOf: Row['cellOf'] = (fleet, all) => {
    const basis = all.findLast((each) => each.instances <= fleet.instances && each[name]?.isValid);
    const nodes = basis?.[name]?.nodes;
    if (basis === undefined || nodes === undefined) return reasonForGap(fleet[name]);

    const scaled = nodes.map((node, index) =>
      scale(node, basis.idle?.nodes[index], basis.instances, fleet.instances),
    );
    const text = formatAll(numbersOf(scaled, fleet.instances));
    return basis === fleet ? text : `${text} (extrapolated)`;
  };
  return { title, cellOf };
}

/** A row about the restart, whose results do not follow from those of a smaller fleet. */
function restartRow(title: string, textOf: (restart: RestartPhase) => string): Row {
  return {
    title,
    cellOf: ({ restart }) => (restart?.isValid ? textOf(restart) : reasonForGap(restart)),
  };
}

/** Without a valid measurement, shows the time for which the node holds the fleet back. */
function recoveryOf({ instances, restart }: FleetResult): string {
  if (restart?.isValid) return `${format(restart.recoveryMs / 1_000)} s`;
  return `${format(recoveryMs(instances) / 1_000)} s (by design)`;
}

function reasonForGap(phase: Phase | undefined): string {
  return phase === undefined ? 'not measured' : 'invalid';
}

/**
 * Extrapolates the load of a node from one size to another. The part that the node also has in the
 * `idle` phase grows with the heartbeats of the fleet, and the rest with its size.
 */
function scale(node: NodeLoad, idle: NodeLoad | undefined, from: number, to: number): NodeLoad {
  const sizeFactor = to / from;
  const heartbeatFactor = heartbeatsPerMs(to) / heartbeatsPerMs(from);
  const scaleRate = (property: keyof NodeLoad): number => {
    const idlePart = idle === undefined ? 0 : Math.min(idle[property], node[property]);
    return idlePart * heartbeatFactor + (node[property] - idlePart) * sizeFactor;
  };

  return {
    cpuPercent: scaleRate('cpuPercent'),
    callsPerSecond: scaleRate('callsPerSecond'),
    newConnectionsPerSecond: scaleRate('newConnectionsPerSecond'),
    connections: node.connections * sizeFactor,
    rejectedConnections: node.rejectedConnections * sizeFactor,
    memoryBytes: node.memoryBytes * sizeFactor,
  };
}

/** Returns the heartbeats of a whole fleet, with the average jitter. */
function heartbeatsPerMs(instances: number): number {
  return instances / heartbeatWaitMs(instances, { next: () => 0.5 });
}

function lagOf({ idle, traffic, restart, busiestKeys }: FleetResult): string {
  const phases = [idle, traffic, restart, busiestKeys].filter((phase) => phase !== undefined);
  if (phases.length === 0) return 'not measured';

  const usual = Math.max(...phases.map((phase) => phase.lagP99Ms));
  const longest = Math.max(...phases.map((phase) => phase.lagMaxMs));
  return formatAll([Math.round(usual), Math.round(longest)]);
}

function conditionsOf(settings: FleetSettings, machine: string): string {
  const { requestsPerSecond, keysPerInstance, timeoutMs, restartedNode } = settings;
  const restarted = restartedNode === 'heartbeat' ? 'first' : 'second';
  const usage = settings.countsUsage ? 'is' : 'is not';
  const data = settings.hasSnapshot ? 'with an old snapshot' : 'empty';
  return [
    `**Conditions.** One machine runs the instances and a Redis Cluster of ${NODES} nodes:`,
    `${machine}. The first node has the heartbeats. CPU is in percent of one core.`,
    `Each instance gets ${requestsPerSecond} requests per second for ${keysPerInstance} keys,`,
    `usage ${usage} counted, and \`redis.timeout\` is ${timeoutMs} ms.`,
    `The ${restarted} node is down for`,
    `${OUTAGE_MS / 1_000} seconds, and returns ${data}. The excess is that of the worst customer`,
    `with a quota of ${QUOTA}, with the maximum by design in parentheses. Extrapolated numbers`,
    'start from the largest size at which their phase was measured: the idle load grows with the',
    'heartbeats of the fleet, and the rest in proportion to its size.',
  ].join(' ');
}

/** Returns a sentence for each reason to doubt the results of a fleet. */
function remarksOn(fleet: FleetResult): string[] {
  const { idle, traffic, restart, busiestKeys, error } = fleet;
  const phases = { idle, 'light traffic': traffic, restart, 'busiest keys': busiestKeys };
  const remarks: string[] = [];

  for (const [name, phase] of Object.entries(phases)) {
    if (phase === undefined) continue;
    if (!phase.isValid) remarks.push(`the phase "${name}" is invalid: the machine was saturated`);
    const rejected = sumOf(phase.nodes, 'rejectedConnections');
    if (rejected > 0) remarks.push(`Redis rejected ${rejected} connections in the phase "${name}"`);
  }
  if (restart !== undefined && restart.lateFallbacks > 0) {
    remarks.push(`${restart.lateFallbacks} checks had a fallback after the recovery time`);
  }
  if (error !== undefined) remarks.push(`the run ended early: ${error}`);
  return remarks.map((remark) => `With ${format(fleet.instances)} instances, ${remark}.`);
}

function cpuOfEach(nodes: readonly NodeLoad[]): number[] {
  return nodes.map((node) => node.cpuPercent);
}

function sumOf(nodes: readonly NodeLoad[], property: keyof NodeLoad): number {
  return nodes.reduce((sum, node) => sum + node[property], 0);
}

function maxOf(nodes: readonly NodeLoad[], property: keyof NodeLoad): number {
  return Math.max(...nodes.map((node) => node[property]));
}

function formatAll(numbers: readonly number[]): string {
  return numbers.map(format).join(' / ');
}

/** Rounds to a whole number, but keeps two significant digits of a number below 10. */
function format(number: number): string {
  const rounded = number < 10 ? Number(number.toPrecision(2)) : Math.round(number);
  return rounded.toLocaleString('en-US');
}
