/** Summaries of the busiest keys, and how those of periods, workers and instances are added up. */
import type { Sketch } from '../crowds/distinct-count.ts';
import { unionOf } from '../crowds/distinct-count.ts';

/** The maximum number of routes that are remembered for each throttled key. */
export const MAX_ROUTES = 3;

/** The busiest and most throttled keys of one limit. Named like the fields of `GET /v1/top`. */
export interface TopSummary {
  /** The time that the counts cover. */
  readonly seconds: number;
  readonly requested: Summary;
  readonly denied: Summary;
  /** In units. Empty if each request costs one. */
  readonly used: Summary;
  /** The milliseconds that upstreams have spent on each key. It is absent if there are none. */
  readonly upstreamMs?: Summary;
  /** Only in the overview of all limits that instances send each other. */
  readonly crowd?: CrowdSummary;
}

/** The keys with the highest counts, in descending order. */
export interface Summary {
  readonly keys: readonly KeyCount[];
  /** The highest count that any other key can have. */
  readonly floor: number;
}

/** The true count is from `count − error` to `count`. */
export interface KeyCount {
  readonly key: string;
  /** What people call the key, if its limit shows that. See `KeyReader.nameOf`. */
  readonly name?: string;
  readonly count: number;
  readonly error: number;
  /** Only in {@link TopSummary.denied}. */
  readonly denials?: Denials;
}

/** Since when and where a key is throttled. */
export interface Denials {
  /** When the denials began, in Unix milliseconds. A pause of a minute or two resets this time. */
  readonly since: number;
  readonly routes: string[];
}

/**
 * Summarizes several streams together (P. K. Agarwal et al., Mergeable Summaries, PODS 2012). A key
 * that is missing in a summary may have had a count up to its floor there, so that all bounds still
 * hold.
 */
export function mergeSummaries(summaries: readonly Summary[]): Summary {
  const floor = summaries.reduce((sum, each) => sum + each.floor, 0);
  const merged = new Map<
    string,
    { key: string; name?: string; count: number; error: number; denials?: Denials }
  >();
  for (const { keys, floor: ownFloor } of summaries) {
    for (const { key, name, count, error, denials } of keys) {
      const entry = merged.get(key) ?? { key, count: floor, error: floor };
      // The entry starts with the floors of all streams.
      entry.count += count - ownFloor;
      entry.error += error - ownFloor;
      if (name !== undefined) entry.name = name;
      if (denials !== undefined) entry.denials = mergeDenials(entry.denials ?? denials, denials);
      merged.set(key, entry);
    }
  }
  return { keys: [...merged.values()].sort(mostFirst), floor };
}

function mergeDenials(a: Denials, b: Denials): Denials {
  const routes = [...new Set([...a.routes, ...b.routes])].slice(0, MAX_ROUTES);
  return { since: Math.min(a.since, b.since), routes };
}

/** Orders keys by descending count. Ties are broken so that all instances agree on the order. */
export function mostFirst(a: KeyCount, b: KeyCount): number {
  return b.count - a.count || a.error - b.error || (a.key < b.key ? -1 : 1);
}

/** The time that a {@link CrowdSummary} covers, once its process has run for that long. */
export const CROWD_SECONDS = 60;

/** The clients of the last minute. Numbers of requests are estimated from a sample. */
export interface CrowdSummary {
  readonly addresses: Sketch;
  readonly requests: number;
  readonly networks: Summary;
  readonly userAgents: Summary;
}

/** Adds up summaries. An address that is in several summaries counts once. */
export function mergeCrowds(all: readonly CrowdSummary[]): CrowdSummary {
  return {
    addresses: unionOf(all.map(({ addresses }) => addresses)),
    requests: all.reduce((sum, { requests }) => sum + requests, 0),
    networks: mergeSummaries(all.map(({ networks }) => networks)),
    userAgents: mergeSummaries(all.map(({ userAgents }) => userAgents)),
  };
}

/** The summary of another instance. */
export interface SentTop extends TopSummary {
  /** Name of its machine. */
  readonly host: string;
}

/** The sum over all instances that responded. */
export interface FleetTop extends TopSummary {
  readonly instances: readonly {
    readonly id: string;
    readonly host: string;
    readonly seconds: number;
  }[];
  /** Ids of live instances that did not respond in time. */
  readonly missing: readonly string[];
  /**
   * The number of live instances, if only a sample of them was asked. Counts and their errors then
   * cover only the sample.
   */
  readonly sampledFrom?: number | undefined;
}

/** Adds up summaries of one limit that cover about the same time. */
export function mergeTops(all: readonly TopSummary[]): TopSummary {
  return {
    seconds: all.reduce((longest, { seconds }) => Math.max(longest, seconds), 0),
    requested: mergeSummaries(all.map(({ requested }) => requested)),
    denied: mergeSummaries(all.map(({ denied }) => denied)),
    used: mergeSummaries(all.map(({ used }) => used)),
    ...mergeUpstreamTimes(all.map(({ upstreamMs }) => upstreamMs)),
  };
}

/** Adds up summaries of upstream time, and rounds them to whole milliseconds. */
export function mergeUpstreamTimes(
  summaries: readonly (Summary | undefined)[],
): Pick<TopSummary, 'upstreamMs'> {
  const merged = mergeSummaries(summaries.filter((summary) => summary !== undefined));
  if (merged.keys.length === 0) return {};

  const keys = merged.keys.map((each) => {
    return { ...each, count: Math.ceil(each.count), error: Math.ceil(Math.max(0, each.error)) };
  });
  return { upstreamMs: { keys, floor: Math.ceil(merged.floor) } };
}

/**
 * Adds up the summaries of all instances.
 *
 * @param found the summaries, by the ID of their instance
 * @param missing the IDs of the instances that did not respond
 */
export function addUpTops(
  found: ReadonlyMap<string, SentTop>,
  missing: readonly string[],
): FleetTop {
  const crowds = [...found.values()].flatMap(({ crowd }) => crowd ?? []);
  return {
    ...mergeTops([...found.values()]),
    ...(crowds.length > 0 && { crowd: mergeCrowds(crowds) }),
    instances: [...found].map(([id, { host, seconds }]) => ({ id, host, seconds })),
    missing,
  };
}
