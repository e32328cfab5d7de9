/** The lists of top keys of one limit, and how those of several processes are added up. */
import type { KeyCounts } from '../counting/key-counts.ts';
import { mergeKeyCounts } from '../counting/key-counts.ts';
import type { CrowdSummary } from '../crowds/crowd-summary.ts';
import type { InstanceStatus } from '../status/instance-status.ts';
import type { TrafficSummary } from '../traffic/traffic-summary.ts';

/** The busiest and most throttled keys of one limit. Named like the fields of `GET /v1/top`. */
export interface TopSummary {
  /** The time that the counts cover. */
  readonly seconds: number;
  /** The requests of each key, whether they were allowed or denied. */
  readonly requested: KeyCounts;
  /** The denied requests of each key, including those in shadow mode. */
  readonly denied: KeyCounts;
  /** The units of each key. It is empty if each request costs one unit. */
  readonly used: KeyCounts;
  /** The milliseconds that upstreams have spent on each key. It is absent if there are none. */
  readonly upstreamMs?: KeyCounts;
  /** The clients of all limits. Only the overview of `ALL_LIMITS` carries them to peers. */
  readonly crowd?: CrowdSummary;
  /** The requests of all limits. Like `crowd`, only the overview carries them. */
  readonly traffic?: TrafficSummary;
  /** How the instance judges itself. Only the overview carries this, too. */
  readonly status?: InstanceStatus | undefined;
}

/** Adds up summaries of one limit that cover about the same time. */
export function mergeTops(all: readonly TopSummary[]): TopSummary {
  return {
    seconds: all.reduce((longest, { seconds }) => Math.max(longest, seconds), 0),
    requested: mergeKeyCounts(all.map(({ requested }) => requested)),
    denied: mergeKeyCounts(all.map(({ denied }) => denied)),
    used: mergeKeyCounts(all.map(({ used }) => used)),
    ...mergeUpstreamTimes(all.map(({ upstreamMs }) => upstreamMs)),
  };
}

/**
 * Adds up lists of upstream time, and rounds them to whole milliseconds. Returns an empty object if
 * no key has any time, so that the result can be spread into a {@link TopSummary}.
 */
export function mergeUpstreamTimes(
  summaries: readonly (KeyCounts | undefined)[],
): Pick<TopSummary, 'upstreamMs'> {
  const merged = mergeKeyCounts(summaries.filter((summary) => summary !== undefined));
  if (merged.keys.length === 0) return {};

  const keys = merged.keys.map((each) => {
    return { ...each, count: Math.ceil(each.count), error: Math.ceil(Math.max(0, each.error)) };
  });
  return { upstreamMs: { keys, floor: Math.ceil(merged.floor) } };
}
