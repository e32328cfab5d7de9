/**
 * Draws and checks histories in which a job changes records at a steady rate until the check, as a
 * billing system does. Meanwhile, the network delivers calls long after their timeout, or an
 * instance starts beside a Redis that has lost its data. The records must be right without a quiet
 * moment in which the instances could catch up.
 *
 * No history has both faults, because a Redis that has lost a change cannot protect that change
 * from a late call.
 */
import type { Dice, DrawOptions } from './draw-history.ts';
import { diceOf } from './draw-history.ts';
import { DELAYS, isUnrestricted } from './draw-quota.ts';
import type { Disturbance, History } from './history.ts';
import type { PlayedHistory } from './play-history.ts';
import { CONVERGENCE_MS, checkRecords } from './records-scenario.ts';

/** The changes of the job. Times are in milliseconds. */
interface Stream {
  readonly instances: number;
  /** The time between two changes. */
  readonly gapMs: number;
  readonly until: number;
}

const LIMITS = { a: { rate: '10/1m' } };
const START_MS = 1_000;
/** All records of the job exist before this time. */
const STREAM_AT = 3_000;
const FAILURE_AT = 5_000;
/** The job changes 10, 4 or 1 records per second. */
const GAPS_MS = [100, 250, 1_000];
/** After this time, every instance has a connection to a Redis that has returned. */
const RECOVERY_MS = 3_000;

/** A history has this many late changes, each for its own client. The job has the other clients. */
const LATE_CHANGES = 4;
/** A call times out after 1 second, and its connection is given up after 5 seconds. */
const LATENESS_MS = [400, 1_500, 3_000, 7_000, 20_000];
/** An operator changes a record again after at least this time, even without an answer. */
const MIN_PAUSE_MS = 200;

/** A repair of this many customers takes several pages, both to read and to write. */
const CUSTOMERS = 600;
/** With a Redis that is this slow, an instance can start between two pages of a repair. */
const SERVICE_TIME_SCALE = 10;
/** The new instance starts while Redis is down, or up to this long after its return. */
const LATEST_START_MS = 2_000;

/**
 * Draws a history in which changes fail, and reach Redis after later changes of the same record.
 * Returns undefined if the options ask for particular limits or failures.
 */
export function drawLateChanges(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const dice = diceOf(seed);
  const instances = dice.between(2, 3);
  const events: Disturbance[] = [];
  let at = FAILURE_AT;
  for (let client = 0; client < LATE_CHANGES; client++) {
    const ms = dice.pick(LATENESS_MS);
    events.push(...drawLateChange(dice, { instances, client, at, ms }));
    at += ms + RECOVERY_MS;
  }

  const gapMs = dice.pick(GAPS_MS);
  events.push(...drawStream(dice, { instances, gapMs, until: at + RECOVERY_MS }));
  events.sort((a, b) => a.at - b.at);
  return { seed, instances, nodes: 1, delays: DELAYS, limits: LIMITS, events, restMs: gapMs };
}

/** Draws a change that is held up for `ms`, and the changes of its record that overtake it. */
function* drawLateChange(
  { between, chance, pick, random }: Dice,
  { instances, client, at, ms }: Readonly<Record<'instances' | 'client' | 'at' | 'ms', number>>,
): Generator<Disturbance> {
  const change = (sentAt: number, on: number): Disturbance => {
    const reason = chance(0.3) ? undefined : `at ${sentAt}`;
    return { at: sentAt, do: 'block', on, client, reason };
  };
  const on = between(0, instances - 1);
  if (chance(0.5)) yield change(STREAM_AT, on);
  yield change(at, on);

  // The fault begins within the first round trip, so it can hit the call, its reply or a next call.
  const faultAt = at + random.next() * 2 * DELAYS.maxMs;
  yield { at: faultAt, do: pick(['late calls', 'partition'] as const), on, node: 0, ms };

  for (let left = between(1, 2); left > 0; left--) {
    yield change(at + between(MIN_PAUSE_MS, ms), between(0, instances - 1));
  }
}

/**
 * Draws a history in which Redis loses all records, and an instance starts before the other
 * instances have written them back. Returns undefined like {@link drawLateChanges}.
 */
export function drawRepair(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const dice = diceOf(seed);
  const { between, pick } = dice;
  const instances = between(2, 4);
  const downMs = pick([0, 500, 3_000]);
  const loss: Disturbance =
    downMs === 0
      ? { at: FAILURE_AT, do: 'flush', node: 0 }
      : { at: FAILURE_AT, do: 'redis crashes', node: 0, ms: downMs, losesData: true };
  const startsAt = FAILURE_AT + between(0, downMs + LATEST_START_MS);

  const gapMs = pick(GAPS_MS);
  const events: Disturbance[] = [
    loss,
    { at: startsAt, do: 'grow', all: [instances - 1] },
    ...drawStream(dice, { instances, gapMs, until: FAILURE_AT + downMs + CONVERGENCE_MS }),
  ];
  return {
    seed,
    instances,
    nodes: 1,
    // A slow Redis needs the default timeout.
    redis: {},
    delays: DELAYS,
    serviceTimeScale: SERVICE_TIME_SCALE,
    customers: CUSTOMERS,
    limits: LIMITS,
    events: events.sort((a, b) => a.at - b.at),
    restMs: gapMs,
  };
}

/**
 * Draws the job, which changes one existing record after the other, through any instance. Each
 * change therefore concerns a record that an instance with an incomplete copy may lack.
 */
function* drawStream(
  { between }: Dice,
  { instances, gapMs, until }: Stream,
): Generator<Disturbance> {
  const count = Math.ceil((until - STREAM_AT) / gapMs);
  for (let i = 0; i < count; i++) {
    const client = LATE_CHANGES + i;
    const createdAt = START_MS + ((STREAM_AT - START_MS) * i) / count;
    yield { at: createdAt, do: 'block', on: 0, client, reason: 'created' };

    const on = between(0, instances - 1);
    yield { at: STREAM_AT + i * gapMs, do: 'block', on, client, reason: 'changed' };
  }
}

/**
 * Returns the violated guarantees, one sentence for each. Changes must also succeed while Redis is
 * healthy, even during a repair, because failed changes leave the records almost unchecked.
 */
export function checkChangeStream(history: History, played: PlayedHistory): readonly string[] {
  const failures = history.events.flatMap((event) => {
    return event.do !== 'request' && 'ms' in event ? [event] : [];
  });
  const refused = played.blocks.find(({ sentAt, answeredAt, isConfirmed }) => {
    const meetsFailure = failures.some(
      ({ at, ms }) => answeredAt >= at && sentAt < at + ms + RECOVERY_MS,
    );
    return !isConfirmed && !meetsFailure;
  });

  const violations = [...checkRecords(history, played)];
  if (refused !== undefined) {
    violations.push(`a change at ${refused.sentAt.toFixed(0)} fails although Redis is healthy`);
  }
  return violations;
}
