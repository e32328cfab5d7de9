/** The Grafana dashboard that compares what the sharing strategies cost and achieve. */
import type { Board } from './board.ts';
import {
  BY_STRATEGY,
  CHOSEN,
  decisionDuration,
  divide,
  INSTANCE,
  quantile,
  rate,
  sum,
} from './board.ts';

/** Has a series only for the strategies that are in use. */
const DECISIONS = `(${rate('sluice_decisions_total', 'sharing')} > 0)`;

const PEER_MESSAGES = rate('sluice_peer_messages_total', 'sharing', 'direction="sent"');
const REDIS_CALLS = sum(rate('sluice_store_roundtrip_seconds_count', 'job'));
/** A call is a request and a reply, and both count between peers, too. */
const REDIS_MESSAGES = `label_replace(2 * ${REDIS_CALLS}, "sharing", "redis", "", "")`;
const MESSAGES = `${REDIS_MESSAGES} or ${PEER_MESSAGES}`;
const MESSAGES_BY_INSTANCE = rate('sluice_peer_messages_total', `sharing, ${INSTANCE}`);
const BYTES = rate('sluice_peer_bytes_total', 'sharing', 'direction="sent"');

/** Identifies a limit, whose name can have another strategy in another fleet. */
const LIMIT = 'cluster, namespace, job, instance, limit';
const STRATEGY_OF_LIMIT = `(${rate('sluice_decisions_total', `${LIMIT}, sharing`)} > bool 0)`;
/** Fallbacks have no label for the strategy, so they take it from the decisions of their limit. */
const FALLBACKS =
  `sum by (sharing) (${rate('sluice_fallback_decisions_total', LIMIT)} ` +
  `* on (${LIMIT}) group_right () ${STRATEGY_OF_LIMIT})`;
/** The strategy `local` never has a shared count, which is the price of its speed. */
const LOCAL_DECISIONS = rate('sluice_decisions_total', 'sharing', 'sharing="local"');

const STALENESS = 'sluice_peer_staleness_seconds';
const MEAN_STALENESS = divide(
  rate(`${STALENESS}_sum`, 'sharing'),
  rate(`${STALENESS}_count`, 'sharing'),
);

const FLEET = 'cluster, namespace, job';
const ALLOWED_BY_COPIES = resultRate('allowed', `${FLEET}, limit, sharing`, 'limit=~"$copies"');
const ALLOWED_BY_REFERENCE = resultRate('allowed', FLEET, 'limit="$reference"');
const DENIED_BY_REFERENCE = resultRate('denied|shadow_denied', FLEET, 'limit="$reference"');
/** Compares each copy with the reference in its own fleet. `> 0` prevents a division by zero. */
const MISSED_DENIALS =
  `(${ALLOWED_BY_COPIES} - on (${FLEET}) group_left () ${ALLOWED_BY_REFERENCE}) ` +
  `/ on (${FLEET}) group_left () (${DENIED_BY_REFERENCE} > 0)`;

const DECISION_TIME =
  'How long Sluice takes to check a request against its limits. The hop through the proxy ' +
  'comes on top, with every strategy. Times above 1 second appear as 1 second.';

export const tradeOffs: Board = {
  uid: 'sluice-trade-offs',
  title: 'Sluice: trade-offs',
  description:
    'Decision time, messages and accuracy of each sharing strategy, measured on these instances.',
  textBoxes: [
    {
      name: 'reference',
      label: 'Reference',
      description: 'The name of a shadow limit with sharing: redis. Example: as-redis.',
    },
    {
      name: 'copies',
      label: 'Copies',
      description:
        'The shadow limits to compare with the reference, as a regular expression: ' +
        'for example, as-mesh|as-gossip. They need the same key and rate as the reference.',
    },
  ],
  rows: [
    {
      title: 'What each strategy costs (lower is better)',
      panels: [
        {
          kind: 'comparison',
          title: 'Decision time, median',
          description: DECISION_TIME,
          unit: 's',
          logarithmic: true,
          queries: [{ expr: decisionDuration(0.5), legend: BY_STRATEGY }],
        },
        {
          kind: 'comparison',
          title: 'Network messages per decision',
          description:
            'Messages between instances, or to and from Redis. A request and its reply count as ' +
            'two messages.',
          unit: 'short',
          min: 0,
          queries: [{ expr: perDecision(MESSAGES), legend: BY_STRATEGY }],
        },
        {
          kind: 'comparison',
          title: 'Decided without the shared count',
          description:
            'Fraction of decisions that were made without the shared counter, because Redis ' +
            'or a leader was unreachable. The onFailure setting applies to these decisions. ' +
            'The local strategy never shares counts, so it always shows 100%. The mesh and ' +
            'gossip strategies share counts with a delay. See the Peers row for that delay.',
          unit: 'percentunit',
          min: 0,
          queries: [
            { expr: perDecision(`${LOCAL_DECISIONS} or ${FALLBACKS}`), legend: BY_STRATEGY },
          ],
        },
      ],
    },
    {
      title: 'Slowest decisions, accuracy and total traffic',
      panels: [
        {
          kind: 'comparison',
          title: 'Decision time, 99th percentile',
          description: DECISION_TIME,
          unit: 's',
          logarithmic: true,
          queries: [{ expr: decisionDuration(0.99), legend: BY_STRATEGY }],
        },
        {
          kind: 'comparison',
          title: 'Missed denials',
          description:
            'The additional requests that each shadow copy allowed in the last 5 minutes, as a ' +
            'fraction of the requests that the reference denied. 100% means that the copy ' +
            'denied nothing. A negative value means that it allowed fewer requests than the ' +
            'reference. The reference and its copies need shadow mode, the same key and the ' +
            'same rate, and the Instance filter must include all instances. If several copies ' +
            'use one strategy, the panel shows the highest value. ' +
            'See docs/guides/compare-sharing-strategies.md.',
          emptyMessage: 'Needs Reference and Copies above, and denials by the reference.',
          unit: 'percentunit',
          // Prometheus extrapolates rates, so an exact strategy could otherwise show -0.0005%.
          queries: [
            { expr: `round(max by (sharing) (${MISSED_DENIALS}), 0.001)`, legend: BY_STRATEGY },
          ],
        },
        {
          kind: 'comparison',
          title: 'Messages per second',
          description: 'Total messages that the instances exchange with each other or with Redis.',
          unit: 'short',
          min: 0,
          queries: [{ expr: inUse(MESSAGES), legend: BY_STRATEGY }],
        },
      ],
    },
    {
      title: 'Peers: late counts and traffic (empty with Redis alone)',
      comparisonsPerLine: 2,
      isCollapsed: true,
      panels: [
        {
          kind: 'comparison',
          title: 'Age of counts from peers, 99th percentile',
          description:
            'How old a count from another instance is when it arrives. The mesh and gossip ' +
            'strategies are fast because an instance does not wait for these counts before it ' +
            'decides.',
          unit: 's',
          min: 0,
          queries: [{ expr: inUse(quantile(0.99, STALENESS, 'sharing')), legend: BY_STRATEGY }],
        },
        {
          kind: 'comparison',
          title: 'Possible requests above the limits, all clients together',
          description:
            'An upper estimate of how many requests the instances can allow before they hear ' +
            'from each other, for all keys together. It multiplies the decisions per second by ' +
            'the mean age of arriving counts.',
          unit: 'short',
          min: 0,
          queries: [{ expr: `${DECISIONS} * (${MEAN_STALENESS} > 0)`, legend: BY_STRATEGY }],
        },
        {
          kind: 'comparison',
          title: 'Peer messages per second, busiest instance',
          description:
            'Messages that the busiest instance sends and receives. That instance is usually a ' +
            'leader.',
          unit: 'short',
          min: 0,
          queries: [
            { expr: inUse(`max by (sharing) (${MESSAGES_BY_INSTANCE})`), legend: BY_STRATEGY },
          ],
        },
        {
          kind: 'comparison',
          title: 'Bytes to peers',
          description:
            'Bytes per second that the instances send to each other, excluding the messages ' +
            'that track which instances are alive.',
          unit: 'Bps',
          min: 0,
          queries: [{ expr: inUse(BYTES), legend: BY_STRATEGY }],
        },
      ],
    },
  ],
};

/**
 * The decisions per second of the selected limits, with the results that match `results`.
 * Strategies free their quota at different moments, so the range is long enough to cover several
 * windows of a typical limit.
 */
function resultRate(results: string, by: string, limits: string): string {
  const series = `sluice_decisions_total{${CHOSEN},${limits},result=~"${results}"}`;
  return `sum by (${by}) (rate(${series}[5m]))`;
}

/** Keeps the series of the strategies that are in use. */
function inUse(series: string): string {
  return `(${series}) and on (sharing) ${DECISIONS}`;
}

/** Divides a rate by the decisions of each strategy in use. A strategy without the rate has 0. */
function perDecision(series: string): string {
  return divide(`(${series} or 0 * ${DECISIONS})`, DECISIONS);
}
