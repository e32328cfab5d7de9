/** Plays a workload with one sharing strategy and measures its cost and accuracy. */
import { isReplicated, usesPeers } from '../../src/base/vocabulary/sharings.ts';
import type { History, HistoryEvent } from '../../test/support/simulator/history.ts';
import type { PlayedHistory } from '../../test/support/simulator/play-history.ts';
import { playHistory } from '../../test/support/simulator/play-history.ts';
import { accuracyOf, isAllowed } from './accuracy.ts';
import type { LoggedTraffic } from './logged-traffic.ts';
import { scenarioWorkload } from './scenarios.ts';
import type { Workload, WorkloadOptions } from './workload.ts';
import { loggedWorkload, settingsOf } from './workload.ts';

/** Plain data, because it is sent to another thread. */
export interface Run extends WorkloadOptions {
  /** The name of a scenario, or traffic from a log. */
  readonly scenario: string | LoggedTraffic;
  /** `peers.interval` */
  readonly interval: string;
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
  /** The fraction of the requests that `onFailure` has decided. */
  readonly fallbacks: number;
  /** Between instances; for `redis`, calls and replies. */
  readonly messagesPerSecond: number;
  readonly bytesPerSecond: number | null;
  /** Sent and received by the busiest instance, or by Redis. */
  readonly busiestMessagesPerSecond: number;
  /** Median and 99th percentile of the wait of allowed requests, or null if none is allowed. */
  readonly p50Ms: number | null;
  readonly p99Ms: number | null;
  /**
   * Time from the last request until all instances have the same count; null: they need not agree,
   * or did not in time.
   */
  readonly agreementMs: number | null;
}

/** Before the first request, instances discover each other, and each key gets a leader. */
const START_MS = 3_000;
/** Instances get this long to exchange counters, before and after their clocks skip ahead. */
const SETTLE_MS = 3_000;
/**
 * After its last event, the simulation runs for some round trips, so that the last requests are
 * decided. One decision can take several of them.
 */
const REST_ROUND_TRIPS = 4;
const MIN_REST_MS = 100;
const AGREEMENT_STEP_MS = 50;
const MAX_AGREEMENT_MS = 3_000;

/** The same run always has the same result. */
export async function simulate(run: Run): Promise<Measures> {
  const { scenario } = run;
  const workload =
    typeof scenario === 'string' ? scenarioWorkload(scenario, run) : loggedWorkload(scenario, run);
  const played = await playHistory(historyOf(run, workload));
  if (played.problems.size > 0) throw new Error([...played.problems].join('\n'));
  return measure(played, run, workload);
}

/**
 * Returns when the measurement begins in the simulation. With a long window, days may pass between
 * the requests that fill the counters and the measurement. All clocks skip `skippedMs` of that gap.
 */
function timelineOf({ events }: Workload): { fromMs: number; skippedMs: number } {
  const times = events
    .map(({ at }) => at)
    .filter((at) => at < 0)
    .sort((a, b) => a - b);
  const first = times[0] ?? 0;
  const last = times.at(-1) ?? 0;
  const skippedMs = Math.max(0, -last - 2 * SETTLE_MS);
  return { fromMs: START_MS - first - skippedMs, skippedMs };
}

function historyOf({ sharing, instances, interval, seed }: Run, workload: Workload): History {
  const { durationMs, startsAt, timeouts, delays, loss } = workload;
  const { fromMs, skippedMs } = timelineOf(workload);
  const events: HistoryEvent[] = workload.events.map((event) => ({
    ...event,
    at: fromMs + event.at + (event.at < 0 ? skippedMs : 0),
  }));
  if (skippedMs > 0) {
    const skip = { at: fromMs - SETTLE_MS, by: skippedMs };
    events.push({ ...skip, do: 'set redis clock', node: 0 });
    for (let on = 0; on < instances; on++) events.push({ ...skip, do: 'set clock', on });
  }
  const client = workload.events.findLast((event) => event.do === 'request')?.client ?? 0;
  for (let ms = 0; isReplicated(sharing) && ms <= MAX_AGREEMENT_MS; ms += AGREEMENT_STEP_MS) {
    const at = fromMs + durationMs + ms;
    for (let on = 0; on < instances; on++)
      events.push({ at, do: 'read', on, limit: 'limit', client });
  }
  return {
    seed,
    instances,
    nodes: sharing === 'redis' ? 1 : 0,
    ...(timeouts && { redis: timeouts.redis }),
    delays,
    ...(startsAt !== undefined && { epoch: startsAt - fromMs - skippedMs }),
    events: events.sort((a, b) => a.at - b.at),
    ...(usesPeers(sharing) && {
      peers: {
        // An undefined timeout selects the default of Sluice instead of the simulator's.
        settings: { interval, ...(timeouts && { timeout: timeouts.peers.timeout }) },
        loss,
        // TCP is the default of Sluice, but it would turn every lost message into a late one.
        ...(loss === 0 && { transport: 'tcp' }),
        counted: [fromMs, fromMs + durationMs],
      },
    }),
    restMs: Math.max(MIN_REST_MS, REST_ROUND_TRIPS * 2 * delays.maxMs),
    limits: { limit: { ...settingsOf(workload.policy), ...workload.settings, sharing } },
  };
}

function measure(played: PlayedHistory, { sharing }: Run, workload: Workload): Measures {
  const { network } = played;
  const { policy, durationMs, startsAt } = workload;
  const { fromMs, skippedMs } = timelineOf(workload);
  const requests = played.requests.filter(({ sentAt }) => sentAt >= fromMs);
  const fills = played.requests
    .filter(({ sentAt }) => sentAt < fromMs)
    .map((it) => ({ ...it, sentAt: it.sentAt - skippedMs, decidedAt: it.decidedAt - skippedMs }));
  // These times include the skipped gap, unlike those of the history, whose clocks jump over it.
  const epoch = startsAt === undefined ? 0 : startsAt - fromMs;
  const seconds = durationMs / 1_000;
  const allowed = requests.filter(isAllowed);
  const fallbacks = requests.filter((request) => request.fallbacks.size > 0);
  const latencies = allowed
    .map(({ sentAt, decidedAt }) => decidedAt - sentAt)
    .sort((a, b) => a - b);
  const quantile = (q: number) => latencies[Math.ceil(q * latencies.length) - 1] ?? null;
  let excess = 0;
  let missing = 0;
  for (const ofClient of Map.groupBy([...fills, ...requests], ({ client }) => client).values()) {
    const accuracy = accuracyOf(ofClient, { policy, epoch, fromMs });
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
    fallbacks: fallbacks.length / Math.max(1, requests.length),
    messagesPerSecond: messages / seconds,
    bytesPerSecond: sharing === 'redis' ? null : (network?.traffic.bytes ?? 0) / seconds,
    busiestMessagesPerSecond:
      Math.max(0, ...(sharing === 'redis' ? [messages] : (network?.messagesOf ?? []))) / seconds,
    p50Ms: quantile(0.5),
    p99Ms: quantile(0.99),
    agreementMs: agreementOf(played),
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
