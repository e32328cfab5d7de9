/**
 * Draws and checks histories in which operators change records through any instance, while Redis
 * fails and loses data, or while peers are cut off or restart. In the end, all instances must have
 * the last change of each record.
 */
import type { Dice, DrawOptions } from './draw-history.ts';
import { diceOf } from './draw-history.ts';
import { DELAYS, drawFailure, isUnrestricted } from './draw-quota.ts';
import type { Disturbance, History, HistoryEvent } from './history.ts';
import type { PlayedHistory } from './play-history.ts';
import { recordOf } from './play-history.ts';

const START_MS = 1_000;
const CLIENTS = 4;
/** A change begins after the one before has ended, so that their order is certain. */
const MIN_PAUSE_MS = 300;
const MAX_PAUSE_MS = 2_000;
/** Changes continue for up to this long after the failure. */
const AFTERMATH_MS = 4_000;
/** In this time, the instances write back what Redis has lost, one instance after another. */
const CONVERGENCE_MS = 30_000;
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
export function checkRecords(_history: History, played: PlayedHistory): readonly string[] {
  const violations = [...played.problems];
  for (const [client, changes] of Map.groupBy(played.blocks, (block) => block.client)) {
    const reasons = new Set(
      played.instances.map(({ limiter }) => {
        return limiter.records.ofClient('block', recordOf(client).client)?.reason;
      }),
    );
    const found = [...reasons].map((reason) => reason ?? 'none').join(' and ');

    // A change that has failed may still have reached Redis or a peer, even after later changes.
    const possible = new Set([
      changes.findLast(({ isConfirmed }) => isConfirmed)?.reason,
      ...changes.filter(({ isConfirmed }) => !isConfirmed).map(({ reason }) => reason),
    ]);
    if (reasons.size > 1) {
      violations.push(`the instances disagree on the block of client ${client}: ${found}`);
    } else if (![...reasons].every((reason) => possible.has(reason))) {
      violations.push(`the last change of the block of client ${client} is lost: ${found}`);
    }
  }
  return violations;
}
