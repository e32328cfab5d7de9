/**
 * Draws and checks histories in which operators change records through any instance, while Redis
 * fails and loses data, or while peers are cut off or restart. In the end, all instances must have
 * the last change of each record.
 */
import type { Dice, DrawOptions } from './draw-history.ts';
import { diceOf } from './draw-history.ts';
import { DELAYS, drawFailure, isUnrestricted } from './draw-quota.ts';
import type { Disturbance, History, HistoryEvent } from './history.ts';
import type { PlayedBlock, PlayedHistory } from './play-history.ts';
import { recordOf } from './play-history.ts';

const START_MS = 1_000;
const CLIENTS = 4;
/** Unless a failure holds it up, a change has ended when the next change begins. */
const MIN_PAUSE_MS = 300;
const MAX_PAUSE_MS = 2_000;
/** Changes continue for up to this long after the failure. */
const AFTERMATH_MS = 4_000;
/** In this time, the instances write back what Redis has lost, one instance after another. */
export const CONVERGENCE_MS = 30_000;
/** A change reaches the other instances with their next heartbeat, and so within this time. */
const PROPAGATION_MS = 2_000;
const PEER_FAILURE_AT = 8_000;
/** A failure ends before peers declare each other dead, or afterwards. */
const PEER_FAILURES_MS = [500, 3_000, 20_000];

/** Draws a history. Returns undefined if the options ask for particular limits or failures. */
export function drawRecords(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const dice = diceOf(seed);
  const instances = dice.between(2, 3);
  const failure = drawFailure(dice, instances, [500, 3_000, 10_000]);
  const events = withChanges(dice, instances, [failure]);

  const limits = { a: { rate: '10/1m' } };
  return { seed, instances, nodes: 1, delays: DELAYS, limits, events, restMs: CONVERGENCE_MS };
}

/** Draws a history of peers with `data` files and without Redis, like {@link drawRecords}. */
export function drawPeerRecords(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const dice = diceOf(seed);
  const instances = dice.between(2, 4);
  return {
    seed,
    instances,
    nodes: 0,
    delays: DELAYS,
    hasData: true,
    peers: { settings: {}, loss: dice.pick([0, 0.05]) },
    limits: { a: { rate: '10/1m', sharing: 'local' } },
    events: withChanges(dice, instances, drawPeerFailures(dice, instances)),
    restMs: CONVERGENCE_MS,
  };
}

/** Draws a network partition, or the stop or crash of up to all instances. */
function drawPeerFailures({ between, pick }: Dice, instances: number): readonly Disturbance[] {
  const at = PEER_FAILURE_AT;
  const kind = pick(['isolate', 'isolate', 'crash', 'stop'] as const);
  const length = between(1, kind === 'isolate' ? instances - 1 : instances);
  const affected = Array.from({ length }, (_, on) => on);

  if (kind === 'isolate') return [{ at, do: kind, all: affected, ms: pick(PEER_FAILURES_MS) }];
  return affected.map((on) => ({ at, do: kind, on, ms: pick(PEER_FAILURES_MS) }));
}

/** Draws changes of records before, during and after the failures, and returns all events. */
function withChanges(
  { between, chance }: Dice,
  instances: number,
  failures: readonly Disturbance[],
): readonly HistoryEvent[] {
  const ends = failures.map((failure) => failure.at + ('ms' in failure ? failure.ms : 0));
  const end = Math.max(...ends) + between(0, AFTERMATH_MS);

  const events: HistoryEvent[] = [...failures];
  for (let at = START_MS; at < end; at += between(MIN_PAUSE_MS, MAX_PAUSE_MS)) {
    const on = between(0, instances - 1);
    const client = between(0, CLIENTS - 1);
    events.push({ at, do: 'block', on, client, reason: chance(0.3) ? undefined : `at ${at}` });
  }
  return events.sort((a, b) => a.at - b.at);
}

/** Returns the violated guarantees, one sentence for each. */
export function checkRecords(history: History, played: PlayedHistory): readonly string[] {
  const violations = [...played.problems];
  const { customers = 0 } = history;
  for (const { name, limiter } of played.instances) {
    const count = [...limiter.records.clientsWith('customer')].length;
    if (count < customers) violations.push(`${name} has only ${count} of ${customers} customers`);
  }

  for (const [client, changes] of Map.groupBy(played.blocks, (block) => block.client)) {
    const isSpreading = changes.some(({ sentAt }) => sentAt > played.endedAt - PROPAGATION_MS);
    if (!isSpreading) violations.push(...checkBlock(client, changes, played));
  }
  return violations;
}

/**
 * Checks the block of a client at the end. Even a change that Redis has lost must hold, because the
 * instance that has confirmed it is still running, and writes it back.
 */
function checkBlock(
  client: number,
  changes: readonly PlayedBlock[],
  { instances }: PlayedHistory,
): readonly string[] {
  const { client: id } = recordOf(client);
  const reasons = new Set(
    instances.map(({ limiter }) => limiter.records.ofClient('block', id)?.reason),
  );
  const found = [...reasons].map((reason) => reason ?? 'none').join(' and ');
  if (reasons.size > 1) {
    return [`the instances disagree on the block of client ${client}: ${found}`];
  }

  const [reason] = reasons;
  if (possibleReasonsOf(changes).includes(reason)) return [];
  return [`the last confirmed change of the block of client ${client} is undone: ${found}`];
}

/**
 * Returns the reasons that a block may have after these changes. A change that has failed may take
 * effect, but only if no later change has succeeded. Of two successful changes that were in
 * progress at the same time, either may win.
 */
function possibleReasonsOf(changes: readonly PlayedBlock[]): readonly (string | undefined)[] {
  const lastConfirmed = changes.findLast(({ isConfirmed }) => isConfirmed);
  if (lastConfirmed === undefined) return [undefined, ...changes.map(({ reason }) => reason)];

  return changes
    .filter(({ isConfirmed, sentAt, answeredAt }) => {
      return (isConfirmed ? answeredAt : sentAt) >= lastConfirmed.sentAt;
    })
    .map(({ reason }) => reason);
}
