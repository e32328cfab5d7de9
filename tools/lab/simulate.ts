/** Plays a scenario with one sharing strategy and measures its cost and accuracy. */
import type { WindowedState } from '../../src/algorithms/policy.ts';
import { algorithmOf } from '../../src/algorithms/registry.ts';
import { seededRandom } from '../../src/core/random.ts';
import { isReplicated, usesPeers } from '../../src/core/sharings.ts';
import type { SharingName } from '../../src/core/types.ts';
import { parseRate } from '../../src/core/units.ts';
import type { Scenario } from './scenarios.ts';
import { SCENARIOS } from './scenarios.ts';
import type { History, HistoryEvent } from './simulation/history.ts';
import type { PlayedHistory, PlayedRequest } from './simulation/play-history.ts';
import { playHistory } from './simulation/play-history.ts';

/** Plain data, because it is sent to another thread. */
export interface Run {
  /** Its name. */
  readonly scenario: string;
  readonly sharing: SharingName;
  readonly instances: number;
  /** `peers.interval` */
  readonly interval: string;
  readonly seed: number;
  /** Default: that of the scenario. */
  readonly durationMs?: number | undefined;
}

/** What the lab measures in one simulated run. */
export interface Measures {
  readonly allowedPerSecond: number;
  /** The largest excess in any interval of one window length, as a fraction of the limit. */
  readonly excess: number;
  /**
   * The fraction of the requests that were denied, although a single limiter would have allowed as
   * many.
   */
  readonly falseDenials: number;
  /** Between instances; for `redis`, calls and replies. */
  readonly messagesPerSecond: number;
  readonly bytesPerSecond: number | null;
  /** Sent and received by the busiest instance, or by Redis. */
  readonly busiestMessagesPerSecond: number;
  /** Time of a decision, median and 99th percentile. */
  readonly p50Ms: number;
  readonly p99Ms: number;
  /**
   * Time from the last request until all instances have the same count; null: they need not agree,
   * or did not in time.
   */
  readonly agreementMs: number | null;
}

/** Before the first request, instances discover each other, and each key gets a leader. */
const START_MS = 3_000;
const AGREEMENT_STEP_MS = 50;
const MAX_AGREEMENT_MS = 3_000;

/** The same run always has the same result. */
export async function simulate(run: Run): Promise<Measures> {
  const scenario = SCENARIOS[run.scenario];
  if (scenario === undefined) throw new RangeError(`no scenario ${run.scenario}`);
  const durationMs = run.durationMs ?? scenario.durationMs ?? (run.instances > 100 ? 2_000 : 5_000);
  const played = await playHistory(historyOf(run, scenario, durationMs));
  if (played.problems.size > 0) throw new Error([...played.problems].join('\n'));
  return measure(played, run, scenario, durationMs);
}

function historyOf(
  { sharing, instances, interval, seed }: Run,
  scenario: Scenario,
  durationMs: number,
): History {
  const { limit, clients, perSecond, instanceOf, delays, loss, disturbances } = scenario;
  const random = seededRandom(seed);
  const events: HistoryEvent[] = disturbances(instances).map((event) => ({
    ...event,
    at: START_MS + event.at,
  }));
  for (let at = 0; ; ) {
    at -= (1_000 / perSecond(at)) * Math.log(1 - random.next());
    if (at >= durationMs) break;
    const client = random.below(clients);
    events.push({
      at: START_MS + at,
      do: 'request',
      on: instanceOf(at, instances, random),
      client,
    });
  }
  for (let ms = 0; isReplicated(sharing) && ms <= MAX_AGREEMENT_MS; ms += AGREEMENT_STEP_MS) {
    const at = START_MS + durationMs + ms;
    for (let on = 0; on < instances; on++)
      events.push({ at, do: 'read', on, limit: 'limit', client: 0 });
  }
  return {
    seed,
    instances,
    nodes: sharing === 'redis' ? 1 : 0,
    delays,
    events: events.sort((a, b) => a.at - b.at),
    ...(usesPeers(sharing) && {
      peers: { settings: { interval }, loss, counted: [START_MS, START_MS + durationMs] },
    }),
    restMs: 100,
    limits: { limit: { ...limit, sharing } },
  };
}

function measure(
  played: PlayedHistory,
  { sharing }: Run,
  scenario: Scenario,
  durationMs: number,
): Measures {
  const { requests, network } = played;
  const seconds = durationMs / 1_000;
  const allowed = requests.filter(isAllowed);
  const latencies = requests
    .map(({ sentAt, decidedAt }) => decidedAt - sentAt)
    .sort((a, b) => a - b);
  const quantile = (q: number): number => latencies[Math.ceil(q * latencies.length) - 1] ?? 0;
  let excess = 0;
  let missing = 0;
  for (const ofClient of Map.groupBy(requests, ({ client }) => client).values()) {
    const accuracy = accuracyOf(ofClient, scenario.limit.rate);
    excess = Math.max(excess, accuracy.excess);
    missing += accuracy.missing;
  }
  // Each request that was not decided from memory has taken a call and a reply.
  const calls = requests.filter(({ sentAt, decidedAt }) => decidedAt > sentAt).length;
  const messages = sharing === 'redis' ? 2 * calls : (network?.traffic.messages ?? 0);
  return {
    allowedPerSecond: allowed.length / seconds,
    excess,
    falseDenials: missing / Math.max(1, requests.length),
    messagesPerSecond: messages / seconds,
    bytesPerSecond: sharing === 'redis' ? null : (network?.traffic.bytes ?? 0) / seconds,
    busiestMessagesPerSecond:
      Math.max(0, ...(sharing === 'redis' ? [messages] : (network?.messagesOf ?? []))) / seconds,
    p50Ms: quantile(0.5),
    p99Ms: quantile(0.99),
    agreementMs: agreementOf(played),
  };
}

function isAllowed({ decision }: PlayedRequest): boolean {
  return decision !== undefined && decision.response === undefined;
}

/**
 * The largest excess over the rate, and the units that a single limiter would have allowed in
 * addition.
 */
function accuracyOf(
  requests: readonly PlayedRequest[],
  rate: string,
): { excess: number; missing: number } {
  const { count: limit, windowMs } = parseRate(rate) ?? { count: 0, windowMs: 0 };
  const allowed = requests.filter(isAllowed);
  const sent = allowed.map(({ sentAt }) => sentAt).sort((a, b) => a - b);
  let most = 0;
  let expired = 0;
  for (const [i, at] of allowed
    .map(({ decidedAt }) => decidedAt)
    .sort((a, b) => a - b)
    .entries()) {
    // Redis charges a request after it was sent. Only what was certainly charged within the window
    // counts.
    while ((sent[expired] ?? at) <= at - windowMs) expired += 1;
    most = Math.max(most, i + 1 - expired);
  }
  const policy = { algorithm: 'sliding-window', limit, windowMs, buckets: 36 } as const;
  let state: WindowedState | undefined;
  let ideal = 0;
  for (const { sentAt } of requests) {
    const decision = algorithmOf(policy).decide(policy, state, 1, Math.floor(sentAt));
    if (!decision.allowed) continue;
    state = decision.next;
    ideal += 1;
  }
  return {
    excess: Math.max(0, most - limit) / limit,
    missing: Math.max(0, ideal - allowed.length),
  };
}

function agreementOf({ reads }: PlayedHistory): number | null {
  const [first] = reads;
  for (const [at, all] of Map.groupBy(reads, ({ from }) => from)) {
    const counts = new Set(all.map(({ counters }) => counters?.[0]?.remaining));
    if (first !== undefined && counts.size === 1) return at - first.from;
  }
  return null;
}
