/**
 * Draws histories of quotas in Redis: windows of an hour to a month, in which the damage of a
 * failure does not expire. Each history has one failure, so that its bound is known.
 */
import type { Dice, DrawOptions } from './draw-history.ts';
import { diceOf } from './draw-history.ts';
import type { Disturbance, History, HistoryEvent, RequestEvent } from './history.ts';

/** A window, and a time in Unix milliseconds at which one of its periods ends. */
interface Period {
  readonly window: string;
  readonly settings: object;
  /** A sliding window has no periods. */
  readonly end?: number;
}

/** The ends are written down, so that the product's calendar does not check itself. */
const PERIODS: readonly Period[] = [
  { window: '1h', settings: { algorithm: 'sliding-window' } },
  { window: '1d', settings: { algorithm: 'fixed-window' }, end: Date.parse('2024-01-10T00:00Z') },
  { window: '1mo', settings: {}, end: Date.parse('2024-03-01T00:00Z') },
  {
    window: '1mo',
    settings: { calendar: { timeZone: 'Asia/Kathmandu', firstDay: 31 } },
    end: Date.parse('2024-02-29T00:00+05:45'),
  },
  {
    // This day has only 23 hours.
    window: '1d',
    settings: { calendar: { timeZone: 'Europe/Berlin' } },
    end: Date.parse('2024-04-01T00:00+02:00'),
  },
];

const START_MS = 1_000;
const RESET_AT = 2_000;
const FAILURE_AT = 8_000;
/** The oldest snapshot to which Redis returns. It has the reset, which a rollback would undo. */
const SNAPSHOT_AGE_MS = 4_000;
/** Requests continue for this long after the failure, which is longer than the recovery. */
const AFTERMATH_MS = 7_000;
/** Outlasts the registration of an instance in Redis, and the names of counters that were reset. */
const LONG_FAILURE_MS = 70_000;
const HOUR_MS = 3_600_000;
/** No request is this close to the end of a period, on which the clocks may disagree. */
const BOUNDARY_MS = 100;
const READ_INTERVAL_MS = 1_000;
/** In this time after the last request, all requests end, and their usage reaches Redis. */
const LAST_READS_MS = 4_000;
/** What a request reserves if its real units are only known at its end. */
const RESERVED_UNITS = 3;
/** The requests of each client in one phase, as a part of its quota. */
const APPETITES = [0.15, 0.4, 1.1];
/** A network within one data center. */
export const DELAYS = { minMs: 0.1, maxMs: 0.5, slowShare: 0, slowMs: 0 };

/** What the events of all clients depend on. Times are in milliseconds. */
interface Setting {
  readonly instances: number;
  readonly quota: number;
  readonly failureEnd: number;
  readonly periodEndsAt: number;
  /** Whether the real units of a request are only known at its end. */
  readonly isCorrected: boolean;
}

/** Draws a history. Returns undefined if the options ask for particular limits or failures. */
export function drawQuota(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const dice = diceOf(seed);
  const { between, chance, pick } = dice;
  const instances = between(2, 4);
  const quota = between(30, 60);
  const period = pick(PERIODS);
  const failure = drawFailure(dice, instances, [500, 3_000, 10_000, LONG_FAILURE_MS]);
  const failureEnd = FAILURE_AT + ('ms' in failure ? failure.ms : 0);
  const periodEndsAt = chance(0.4) ? between(START_MS, failureEnd + AFTERMATH_MS) : HOUR_MS;
  // No instance knows the corrections of the others, so a restored counter would have no bounds.
  const isCorrected = !losesData(failure) && chance(0.5);

  const setting = { instances, quota, failureEnd, periodEndsAt, isCorrected };
  const ofClients = APPETITES.flatMap((appetite, client) => [
    ...drawRequests(dice, setting, client, appetite),
    ...drawAdminCalls(dice, setting, client),
  ]);

  const usageReadAt = failureEnd + AFTERMATH_MS + LAST_READS_MS;
  const usageRead = { at: usageReadAt, do: 'read usage', on: 0, limit: 'a' } as const;

  const rate = `${quota}/${period.window}`;
  // The clients are IP addresses, which have usage only if an override matches them.
  const overrides = [{ key: '0.0.0.0/0', rate }];
  const limit = { ...period.settings, rate, overrides, cost: 'header:x-cost' };
  return {
    seed,
    instances,
    nodes: 1,
    delays: DELAYS,
    ...(period.end !== undefined && { epoch: period.end - periodEndsAt, periodEndsAt }),
    limits: { a: limit },
    events: [failure, ...ofClients, usageRead].sort((a, b) => a.at - b.at),
    restMs: 100,
  };
}

/** Returns whether the options permit any limit in Redis, and any failure. */
export function isUnrestricted(options: DrawOptions): boolean {
  const { sharing = 'redis', algorithm, lease, disturbances } = options;
  return sharing === 'redis' && [algorithm, lease, disturbances].every((set) => set === undefined);
}

/** Returns whether Redis has fewer charges after the disturbance than before. */
export function losesData(event: Disturbance): boolean {
  if (event.do === 'redis crashes') return event.losesData;
  return event.do === 'flush' || event.do === 'failover';
}

/** Draws a failure of a single Redis, or of the network, that lasts for one of the durations. */
export function drawFailure(
  { between, pick }: Dice,
  instances: number,
  durationsMs: readonly number[],
): Disturbance {
  const at = FAILURE_AT;
  const node = 0;
  const ms = pick(durationsMs);
  return pick<Disturbance>([
    { at, do: 'partition', on: between(0, instances - 1), node, ms },
    { at, do: 'redis hangs', node, ms },
    { at, do: 'redis crashes', node, ms, losesData: false },
    { at, do: 'redis crashes', node, ms, losesData: true },
    { at, do: 'failover', node, ms, lag: between(SNAPSHOT_AGE_MS / 4, SNAPSHOT_AGE_MS) },
    { at, do: 'flush', node },
  ]);
}

/** Draws the requests of a client before, during and after the failure. */
function* drawRequests(
  dice: Dice,
  { instances, quota, failureEnd, periodEndsAt, isCorrected }: Setting,
  client: number,
  appetite: number,
): Generator<RequestEvent> {
  const { between, chance } = dice;
  const home = chance(0.25) ? between(0, instances - 1) : undefined;
  const meanUnits = isCorrected ? (RESERVED_UNITS + 1) / 2 : 1;
  const phases = [
    [START_MS, FAILURE_AT],
    [FAILURE_AT, failureEnd + 1_000],
    [failureEnd + 1_000, failureEnd + AFTERMATH_MS],
  ] as const;

  for (const [from, to] of phases) {
    for (let units = 0; units < appetite * quota; units += meanUnits) {
      const at = between(from, to);
      if (Math.abs(at - periodEndsAt) < BOUNDARY_MS) continue;
      const on = home ?? between(0, instances - 1);
      yield { at, do: 'request', on, client, ...(isCorrected && drawCorrection(dice)) };
    }
  }
}

/** Draws regular reads of a client's counter after the failure, and perhaps a reset before it. */
function* drawAdminCalls(
  { between, chance }: Dice,
  { instances, failureEnd }: Setting,
  client: number,
): Generator<HistoryEvent> {
  const lastReadAt = failureEnd + AFTERMATH_MS + LAST_READS_MS;
  for (let at = failureEnd; at <= lastReadAt; at += READ_INTERVAL_MS) {
    yield { at, do: 'read', on: between(0, instances - 1), limit: 'a', client };
  }
  if (chance(0.2)) yield { at: RESET_AT, do: 'reset', on: 0, limit: 'a', client };
}

function drawCorrection({ between }: Dice): Partial<RequestEvent> {
  return { cost: RESERVED_UNITS, units: between(0, RESERVED_UNITS + 1), ms: between(0, 2_000) };
}
