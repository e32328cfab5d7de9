/**
 * Draws histories in which clients call an LLM under a budget, through the shipped meter. An output
 * token costs one unit, both in tokens and in money, and the input is free.
 */
import type { Dice, DrawOptions } from './draw-history.ts';
import { diceOf } from './draw-history.ts';
import { DELAYS, isUnrestricted } from './draw-quota.ts';
import type { Disturbance, History, HistoryEvent, RequestEvent } from './history.ts';

/** A disturbance that lasts for some time. */
export type Failure = Extract<Disturbance, { readonly ms: number }>;

/** The instances of a history, and where they count. */
interface Deployment {
  readonly sharing: string;
  readonly instances: number;
  readonly nodes: number;
}

/** The units of each client's budget. */
export const BUDGET = 500_000;
/** The units of the budget that all clients of a team share. */
export const TEAM_BUDGET = 3 * BUDGET;
/** What a call holds if it names no maximum: a quarter of the budget. */
const LONGEST_CALL = BUDGET / 4;
/** The maximum that a short call names. */
const SHORT_CALL = 500;
/** How long a member of the team floods. */
export const FLOOD_MS = 1_000;
/** A hold lasts 30 seconds, or 32.5 on a replica. A recovery can restore it a little later. */
export const HOLD_LIFETIME_MS = 35_000;

/** The clients by their behavior. */
export const CLIENTS = {
  /** Starts calls worth several budgets within a moment, twice, perhaps after cheap calls. */
  batch: 0,
  /** Starts a long call every second or two, until long after its budget is spent. */
  queue: 1,
  /** Names the maximum of the longest call in many parallel calls, and gets short answers. */
  agent: 2,
  /** Makes one short call at a time. */
  chat: 3,
} as const;
const FIRST_OTHER_MEMBER = Object.keys(CLIENTS).length;

/** No period of a quota ends during a history that begins at this time. */
const EPOCH = Date.parse('2024-01-10T12:00Z');
/** All instances serve by this time. */
const READY_MS = 3_000;
const BATCH_AT = 6_000;
/** The first calls arrive until this time, or until shortly after the failure. */
const BUSY_UNTIL = 30_000;
const AFTERMATH_MS = 5_000;
const WAIT_MS = 30_000;
/** Some calls outlast a hold that is not renewed. */
const DURATIONS_MS = [2_000, 8_000, 45_000, 90_000];
const READ_INTERVAL_MS = 2_500;
/** Each of the last calls of a client is charged on all instances before the next begins. */
const PAUSE_MS = 1_000;

const MONEY = { 'llm-price': { prices: [{ model: 'large', input: 0, output: '$1' }] } };
const MONTHLY = { rate: `$${BUDGET / 1e6}/1mo`, cost: MONEY };
/** The budgets that `mesh` and `gossip` can count, too. */
const BUDGETS = [
  { rate: `$${BUDGET / 1e6}/1d`, cost: MONEY },
  { rate: `${BUDGET}/1h`, cost: 'llm-tokens' },
  { rate: `${BUDGET}/1d`, algorithm: 'fixed-window', cost: 'llm-tokens' },
];

/**
 * Draws a history with at most one failure, after which the batch and the queue use up the rest of
 * their budgets. Returns undefined if the options ask for particular limits or failures.
 */
export function drawBudgets(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const dice = diceOf(seed);
  const { between, chance, pick } = dice;
  const deployment = drawDeployment(dice, ['leader', 'random-leaders', 'mesh', 'gossip']);
  const anyInstance = (): number => between(0, deployment.instances - 1);
  const failures = chance(0.3) ? [] : [drawFailure(dice, deployment)];
  const failureEnd = Math.max(0, ...failures.map(({ at, ms }) => at + ms));
  const busyUntil = Math.max(BUSY_UNTIL, failureEnd + AFTERMATH_MS);
  const longestMs = pick(DURATIONS_MS);
  const calmAt = Math.max(busyUntil + WAIT_MS + longestMs, failureEnd + HOLD_LIFETIME_MS);

  const events: HistoryEvent[] = [...failures];
  const call = (client: number, at: number, maximum: number, units: number, ms: number): void => {
    events.push({ ...callOf(maximum), at, on: anyInstance(), client, units, ms });
  };
  const anyDuration = (): number => between(longestMs / 2, longestMs);
  const size = pick([LONGEST_CALL, LONGEST_CALL, 120_000, 30_000]);

  for (let left = pick([0, 60]); left > 0; left--) {
    call(CLIENTS.batch, between(READY_MS, BATCH_AT - PAUSE_MS), size, 10, 20);
  }
  const spreadMs = pick([0, 50, 2_000]);
  for (const from of [BATCH_AT, busyUntil - between(2_000, AFTERMATH_MS)]) {
    for (let left = Math.ceil((4 * BUDGET) / size); left > 0; left--) {
      call(CLIENTS.batch, from + between(0, spreadMs), size, size, anyDuration());
    }
  }
  for (let at = READY_MS; at < busyUntil; at += between(1_000, 2_000)) {
    call(CLIENTS.queue, at, size, between(size / 2, size), anyDuration());
    call(CLIENTS.chat, at, SHORT_CALL, 100, 300);
  }
  for (let at = READY_MS; at < busyUntil; at += 10_000) {
    for (let i = 0; i < 7; i++) call(CLIENTS.agent, at, LONGEST_CALL, 300, between(500, 3_000));
  }

  const lastCalls = Math.ceil(BUDGET / size) + 1;
  const endsAt = calmAt + (lastCalls + 2) * PAUSE_MS;
  for (const client of [CLIENTS.batch, CLIENTS.queue]) {
    for (let i = 1; i <= lastCalls; i++) call(client, calmAt + i * PAUSE_MS, size, size, 20);
  }
  for (let at = endsAt; at > READY_MS; at -= READ_INTERVAL_MS) {
    for (const client of Object.values(CLIENTS)) {
      events.push({ at, do: 'read', on: anyInstance(), limit: 'a', client });
    }
  }

  const { sharing } = deployment;
  const budget = isReplicated(sharing) || chance(0.5) ? pick(BUDGETS) : MONTHLY;
  const limits = { a: { ...budget, sharing, onFailure: chance(0.2) ? 'deny' : 'local' } };
  return historyOf(seed, deployment, limits, events);
}

/**
 * Draws a history without failures, in which each client has a budget, and all share another one.
 * One member holds its whole budget, and floods. Another member chats meanwhile. Then, many members
 * start batches that are worth several team budgets.
 */
export function drawTeamBudget(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const dice = diceOf(seed);
  const { between, pick } = dice;
  const deployment = drawDeployment(dice, ['leader', 'random-leaders']);
  const events: RequestEvent[] = [];
  const call = (client: number, at: number, maximum: number, units: number, ms: number): void => {
    const on = between(0, deployment.instances - 1);
    events.push({ ...callOf(maximum), at, on, client, units, ms });
  };

  // Other members may leave the team only a little more than the flooding member can hold.
  for (let left = pick([0, 7]); left > 0; left--) {
    call(FIRST_OTHER_MEMBER + left, READY_MS, LONGEST_CALL, LONGEST_CALL, 20);
  }
  const gapMs = pick([1, 5]);
  for (let at = BATCH_AT; at < BATCH_AT + FLOOD_MS; at += gapMs) {
    call(CLIENTS.batch, at, LONGEST_CALL, 10, 2 * FLOOD_MS);
    if (at % 50 === 0) call(CLIENTS.chat, at, SHORT_CALL, 10, 20);
  }

  const batchesAt = BATCH_AT + WAIT_MS + 4 * FLOOD_MS;
  const size = pick([120_000, 300_000]);
  for (let client = FIRST_OTHER_MEMBER; client < FIRST_OTHER_MEMBER + 10; client++) {
    for (let i = 0; i < 4; i++) call(client, batchesAt + between(0, 50), size, size, 2_000);
  }

  const common = { ...MONTHLY, sharing: deployment.sharing };
  const limits = {
    a: { ...common, ...pick([{}, { wait: 0 }]) },
    team: { ...common, rate: `$${TEAM_BUDGET / 1e6}/1mo`, key: 'global' },
  };
  return { ...historyOf(seed, deployment, limits, events), restMs: 10_000 };
}

/** Whether each instance decides by its own copy of the counters. */
export function isReplicated(sharing: unknown): boolean {
  return sharing === 'mesh' || sharing === 'gossip';
}

/** A call that may be as long as the longest call names no maximum. */
function callOf(maximum: number): Pick<RequestEvent, 'do' | 'chat'> {
  const named = maximum === LONGEST_CALL ? {} : { max_tokens: maximum };
  return { do: 'request', chat: { model: 'large', ...named } };
}

function drawDeployment({ between, chance, pick }: Dice, ofPeers: readonly string[]): Deployment {
  if (chance(0.6)) return { sharing: 'redis', instances: between(1, 8), nodes: pick([1, 3]) };
  return { sharing: pick(ofPeers), instances: between(2, 8), nodes: 0 };
}

/** Draws a failure that begins shortly before the batch, or while its calls run. */
function drawFailure({ between, pick }: Dice, { instances, nodes }: Deployment): Failure {
  const time = { at: BATCH_AT + between(-1_000, 10_000), ms: pick([500, 5_000, 40_000]) };
  const ofInstance = { ...time, on: between(0, instances - 1) };
  const anywhere: readonly Failure[] = [
    { ...ofInstance, do: 'crash' },
    { ...ofInstance, do: 'pause' },
    { ...time, do: 'isolate', all: [ofInstance.on] },
  ];
  if (nodes === 0) return pick(anywhere);

  const ofNode = { ...time, node: between(0, nodes - 1) };
  const lag = pick([0, 300, 2_000]);
  return pick<Failure>([
    ...anywhere,
    { ...ofNode, do: 'redis crashes', losesData: false },
    { ...ofNode, do: 'redis crashes', losesData: true },
    { ...ofNode, do: 'redis hangs' },
    nodes === 1
      ? { ...ofNode, do: 'failover', lag }
      : { ...ofNode, do: 'takeover', after: pick(['crash', 'hang']), lag },
  ]);
}

function historyOf(
  seed: number,
  { instances, nodes }: Deployment,
  limits: History['limits'],
  events: readonly HistoryEvent[],
): History {
  return {
    seed,
    instances,
    nodes,
    delays: DELAYS,
    epoch: EPOCH,
    ...(nodes === 0 && { peers: { settings: {}, loss: 0 } }),
    limits,
    events: events.toSorted((a, b) => a.at - b.at),
    restMs: 100,
  };
}
