/**
 * Draws histories of fleets with leaders: instances that start together, join, are slow, or are
 * separated by the network. Clients have a quota that does not renew during a history.
 */
import type { Dice, DrawOptions } from './draw-history.ts';
import { diceOf } from './draw-history.ts';
import { DELAYS, isUnrestricted } from './draw-quota.ts';
import type { Disturbance, History, HistoryEvent } from './history.ts';

/** A fleet that starts together, and perhaps grows. */
export interface DrawnFleet {
  readonly seed: number;
  readonly sharing: string;
  readonly onFailure: string;
  /** The number of instances at the start. */
  readonly first: number;
  /** The number of instances at the end. */
  readonly instances: number;
}

interface Setting {
  readonly instances: number;
  readonly quota: number;
}

/** The published time after a disturbance until each partition has one leader with all counts. */
export const HEALING_MS = 15_000;
/** The quota of each client in {@link fleetHistory}. */
export const FLEET_QUOTA = 12;

/** No period of a quota ends during a history that begins at this time. */
const EPOCH = Date.parse('2024-01-10T12:00Z');
/** With this many clients, each pair of a leader and its copy usually has one of them. */
const CLIENTS = 24;
/** All instances serve by this time. */
const READY_MS = 3_000;
/** The last requests of a client are this far apart, so that none overlap. */
const PAUSE_MS = 20;
const GROWTH_FACTOR = 4;
/** A fleet that has started or grown is calm after this time. */
const SETTLING_MS = 3_000;
/** The shortest partitions end before anybody is declared dead, or loses its registration. */
const PARTITIONS_MS = [2_000, 7_000, 20_000, 45_000];

/** Draws a common start or growth by four times, perhaps with slow instances. */
export function drawFleet(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const { between, chance, pick } = diceOf(seed);
  const isGrowing = chance(0.5);
  const first = isGrowing ? between(1, 4) : between(3, 16);
  const instances = isGrowing ? first * GROWTH_FACTOR : first;
  const sharing = pick(['leader', 'random-leaders']);

  const slowdowns = Array.from({ length: pick([0, 1, 2]) }, (): Disturbance => {
    return {
      at: (isGrowing ? READY_MS : 0) + between(0, 1_000),
      do: 'slow',
      on: between(0, instances - 1),
      by: pick([20, 200, 700]),
      ms: pick([1_000, 3_000]),
    };
  });
  return fleetHistory({ seed, sharing, onFailure: 'deny', first, instances }, slowdowns);
}

/**
 * Returns the history of a fleet. Clients send requests while it starts and grows, and finally
 * more than their quota.
 */
export function fleetHistory(
  fleet: DrawnFleet,
  disturbances: readonly Disturbance[] = [],
): History {
  const { seed, sharing, onFailure, first, instances } = fleet;
  const dice = diceOf(seed);
  const setting = { instances, quota: FLEET_QUOTA };

  const isGrowing = first < instances;
  const changesAt = isGrowing ? READY_MS : 0;
  const ends = disturbances.map((event) => event.at + ('ms' in event ? event.ms : 0));
  const calmAt = Math.max(changesAt + SETTLING_MS, ...ends.map((end) => end + HEALING_MS));
  const events: HistoryEvent[] = [
    // Also without newcomers, this event makes the instances find each other with SWIM.
    { at: changesAt, do: 'grow', all: numbersBelow(instances).slice(first) },
    ...disturbances,
    ...(isGrowing ? drawRequests(dice, { ...setting, instances: first }, 0, changesAt, 1) : []),
    ...drawRequests(dice, setting, changesAt, changesAt + SETTLING_MS, 2),
    ...lastRequests(dice, setting, calmAt),
  ];
  return historyOf(seed, setting, { sharing, onFailure }, {}, events);
}

/** Draws a network partition or a failed machine in a fleet with the strategy `leader`. */
export function drawPartition(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const dice = diceOf(seed);
  const { between, chance, pick } = dice;
  const instances = between(3, 6);
  const setting = { instances, quota: instances * between(2, 4) };
  const onFailure = pick(['deny', 'local']);
  const forgetAfter = chance(0.3) ? '15s' : '10m';

  const at = between(5_000, 7_000);
  const ms = pick(PARTITIONS_MS);
  // Requests that begin late meet the new leaders with quota that is left.
  const busyFrom = at + pick([0, Math.floor(ms * 0.6)]);
  const events = [
    ...drawFailure(dice, instances, at, ms),
    ...drawRequests(dice, setting, READY_MS, at, 1),
    ...drawRequests(dice, setting, busyFrom, at + ms, 3),
    ...drawRequests(dice, setting, at + ms, at + ms + HEALING_MS, 0.5),
    ...lastRequests(dice, setting, at + ms + HEALING_MS),
  ];
  const rejects = chance(0.5);
  const played = events.map((event) =>
    event.do === 'one-way partition' ? { ...event, rejects } : event,
  );
  return historyOf(seed, setting, { sharing: 'leader', onFailure }, { forgetAfter }, played);
}

function drawFailure(
  { between, pick }: Dice,
  instances: number,
  at: number,
  ms: number,
): readonly Disturbance[] {
  const on = between(0, instances - 1);
  const others = numbersBelow(instances - 1).map((i) => (on + 1 + i) % instances);
  const some = others.slice(0, between(1, others.length));

  const isolation: Disturbance = { at, do: 'isolate', all: [on, ...some.slice(1)], ms };
  const unreachable: Disturbance = { at, do: 'one-way partition', from: some, to: [on], ms };
  const mute: Disturbance = { at, do: 'one-way partition', from: [on], to: some, ms };
  return pick<readonly Disturbance[]>([
    [{ at, do: 'isolate', all: [on], ms }],
    [isolation],
    [isolation],
    [unreachable],
    [mute],
    [unreachable, mute],
    [{ at, do: 'machine fails', on, ms }],
  ]);
}

/** Each client sends up to `quotas` times its quota, at random times to random instances. */
function drawRequests(
  { between }: Dice,
  { instances, quota }: Setting,
  from: number,
  to: number,
  quotas: number,
): readonly HistoryEvent[] {
  return numbersBelow(CLIENTS).flatMap((client) =>
    Array.from({ length: between(0, Math.floor(quota * quotas)) }, (): HistoryEvent => {
      return { at: between(from, to - 1), do: 'request', on: between(0, instances - 1), client };
    }),
  );
}

/** Each client asks for more than its quota, which shows what its counter has. */
function lastRequests(
  { between }: Dice,
  { instances, quota }: Setting,
  from: number,
): readonly HistoryEvent[] {
  return numbersBelow(CLIENTS).flatMap((client) =>
    numbersBelow(quota + 1).map((i): HistoryEvent => {
      return { at: from + i * PAUSE_MS, do: 'request', on: between(0, instances - 1), client };
    }),
  );
}

function historyOf(
  seed: number,
  { instances, quota }: Setting,
  limit: object,
  peerSettings: object,
  events: readonly HistoryEvent[],
): History {
  return {
    seed,
    instances,
    nodes: 0,
    delays: DELAYS,
    epoch: EPOCH,
    peers: { settings: peerSettings, loss: 0 },
    limits: { a: { ...limit, rate: `${quota}/1d` } },
    events: events.toSorted((a, b) => a.at - b.at),
    restMs: 200,
  };
}

function numbersBelow(count: number): readonly number[] {
  return Array.from({ length: count }, (_, i) => i);
}
