/**
 * Draws and checks histories of a limit with `ban`. Each client sends one burst to one instance,
 * and then single requests to any instance. These probes are so far apart that only a ban can deny
 * them. Meanwhile, an operator may reset a key, or Redis may fail and lose its data.
 */
import assert from 'node:assert/strict';
import type { Dice, DrawOptions } from './draw-history.ts';
import { diceOf } from './draw-history.ts';
import { DELAYS, isUnrestricted } from './draw-quota.ts';
import type { History, HistoryEvent } from './history.ts';
import type { PlayedHistory, PlayedRequest } from './play-history.ts';

const CLIENTS = 5;
const QUOTA = 12;
const WINDOW_MS = 2_000;
/** By then, peers know each other and have chosen their leaders. */
const BURST_AT = 10_000;
const BURST_GAP_MS = 20;
/** Neither a burst nor an earlier probe is within the window of a probe. */
const FIRST_PROBE_AT = BURST_AT + 2 * WINDOW_MS;
const PROBE_GAPS_MS = [1.25 * WINDOW_MS, 2 * WINDOW_MS] as const;
const BANS_MS = [10_000, 30_000];
/** The published bound: with replicas, a ban lasts at most 10% longer than `for`. */
const MAX_REPLICA_BAN_FACTOR = 1.1;
/** The time in which a ban or a reset reaches all instances. */
const SPREAD_MS = 2_000;
/** The published time until all instances treat clients as before a failure. */
const RECOVERY_MS = 3_000;
/** The time in which a message reaches a store, and by which clocks can differ. */
const TOLERANCE_MS = 200;
const REPLICA_SHARINGS = ['mesh', 'gossip'];
const PEER_SHARINGS = ['leader', 'random-leaders', ...REPLICA_SHARINGS];

/** Draws a history. Returns undefined if the options ask for particular limits or failures. */
export function drawBans(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const dice = diceOf(seed);
  const { between, pick, chance } = dice;
  const instances = between(2, 3);
  const sharing = chance(0.6) ? 'redis' : pick(PEER_SHARINGS);
  const forMs = pick(BANS_MS);
  const after = pick([1, 3]);
  const anyInstance = (): number => between(0, instances - 1);

  const events: HistoryEvent[] = [];
  for (let client = 0; client < CLIENTS; client++) {
    const on = anyInstance();
    const burst = QUOTA + pick([0, after - 1, after, after + 10]);
    for (let i = 0; i < burst; i++) {
      events.push({ at: BURST_AT + i * BURST_GAP_MS, do: 'request', on, client });
    }

    const end = FIRST_PROBE_AT + 1.5 * forMs;
    for (let at = FIRST_PROBE_AT; at < end; at += between(...PROBE_GAPS_MS)) {
      events.push({ at, do: 'request', on: anyInstance(), client });
    }
  }

  if (sharing === 'redis' && chance(0.6)) {
    events.push(drawOutage(dice, forMs));
  } else {
    const at = between(FIRST_PROBE_AT, BURST_AT + forMs);
    events.push({ at, do: 'reset', on: anyInstance(), limit: 'a', client: 0 });
  }

  const rate = `${QUOTA}/${WINDOW_MS}ms`;
  return {
    seed,
    instances,
    nodes: sharing === 'redis' ? 1 : 0,
    delays: DELAYS,
    ...(sharing !== 'redis' && { peers: { settings: {}, loss: 0 } }),
    limits: { a: { rate, sharing, ban: { for: `${forMs}ms`, after } } },
    events: events.sort((a, b) => a.at - b.at),
    restMs: 1_000,
  };
}

/** Draws an outage during the bursts, whose denials must ban nobody, or during the bans. */
function drawOutage({ between, pick, chance }: Dice, forMs: number): HistoryEvent {
  const at = pick([BURST_AT - 100, between(FIRST_PROBE_AT, BURST_AT + forMs)]);
  return { at, do: 'redis crashes', node: 0, ms: pick([1_500, 4_000]), losesData: chance(0.5) };
}

/** Returns the violated guarantees, one sentence for each. */
export function checkBans(history: History, played: PlayedHistory): readonly string[] {
  const limit = played.configs[0]?.config.limits.get('a');
  assert(limit?.ban !== undefined, 'the limit has a ban');
  const { ban, sharing } = limit;
  const longestMs = ban.forMs * (REPLICA_SHARINGS.includes(sharing) ? MAX_REPLICA_BAN_FACTOR : 1);

  const violations = [...played.problems];
  for (const [client, requests] of Map.groupBy(played.requests, (request) => request.client)) {
    const burst = requests.filter(({ sentAt }) => sentAt < FIRST_PROBE_AT);
    const excess = burst.filter((request) => isDenied(request) && request.fallbacks.size === 0);
    const bannedAt = excess[ban.after - 1]?.decidedAt;
    const reset = played.resets.find((each) => each.client === client);
    const resetAt = reset?.from ?? Number.POSITIVE_INFINITY;

    for (const probe of requests.slice(burst.length)) {
      const { sentAt } = probe;
      const what = `the request of client ${client} at ${sentAt} ms`;
      if (bannedAt === undefined) {
        if (isDenied(probe)) violations.push(`${what} is denied without enough excess for a ban`);
        continue;
      }

      const earliestEnd = Math.min(bannedAt + ban.forMs, resetAt) - TOLERANCE_MS;
      const latestEnd = Math.min(bannedAt + longestMs, resetAt + SPREAD_MS);
      if (isDenied(probe) && sentAt > latestEnd + TOLERANCE_MS) {
        violations.push(`${what} is denied after the end of its ban`);
      }
      if (!isDenied(probe) && sentAt < earliestEnd && !isInOutage(sentAt, history)) {
        violations.push(`${what} is allowed during its ban`);
      }
    }
  }
  return violations;
}

function isDenied({ decision }: PlayedRequest): boolean {
  return decision?.response?.status === 429;
}

/** During an outage, an instance only enforces the bans that it knows. */
function isInOutage(at: number, { events }: History): boolean {
  return events.some(
    (event) =>
      event.do === 'redis crashes' &&
      at >= event.at - TOLERANCE_MS &&
      at <= event.at + event.ms + RECOVERY_MS,
  );
}
