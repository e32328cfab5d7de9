/** The Grafana dashboard that compares what the sharing strategies cost and achieve. */
import type { Board } from './board.ts';
import { divide, quantile, rate, sum } from './board.ts';

const DECISIONS = rate('sluice_decisions_total', 'sharing');

export const tradeOffs: Board = {
  uid: 'sluice-trade-offs',
  title: 'Sluice: trade-offs',
  description:
    'Latency, messages and accuracy of each sharing strategy, measured on these instances.',
  rows: [
    {
      title: 'Latency',
      panels: [
        {
          kind: 'graph',
          title: 'Decision duration, 99th percentile',
          description: 'Time to check the limits of a request, by sharing strategy.',
          unit: 's',
          min: 0,
          queries: [
            {
              expr: quantile(0.99, 'sluice_decision_duration_seconds', 'sharing'),
              legend: '{{sharing}}',
            },
          ],
        },
        {
          kind: 'graph',
          title: 'Decision duration, median',
          description: 'Time to check the limits of a request, by sharing strategy.',
          unit: 's',
          min: 0,
          queries: [
            {
              expr: quantile(0.5, 'sluice_decision_duration_seconds', 'sharing'),
              legend: '{{sharing}}',
            },
          ],
        },
      ],
    },
    {
      title: 'Messages',
      panels: [
        {
          kind: 'graph',
          title: 'Messages per decision',
          description:
            'Messages sent to peers, divided by the decisions of the same sharing strategy. ' +
            'For redis: calls to Redis.',
          unit: 'short',
          min: 0,
          queries: [
            {
              expr: divide(
                rate(
                  'sluice_peer_messages_total',
                  'sharing',
                  'direction="sent",sharing!~"membership|top"',
                ),
                DECISIONS,
              ),
              legend: '{{sharing}}',
            },
            {
              expr: divide(
                sum(rate('sluice_store_roundtrip_seconds_count', 'job')),
                sum(rate('sluice_decisions_total', 'job', 'sharing="redis"')),
              ),
              legend: 'redis',
            },
          ],
        },
        {
          kind: 'graph',
          title: 'Bytes to peers',
          description:
            'Bytes sent, by purpose. ' +
            'membership is for all sharing strategies, top for requests for the busiest keys.',
          unit: 'Bps',
          min: 0,
          queries: [
            {
              expr: rate('sluice_peer_bytes_total', 'sharing', 'direction="sent"'),
              legend: '{{sharing}}',
            },
          ],
        },
        {
          kind: 'graph',
          title: 'Messages to peers',
          description: 'Messages sent per second by all instances together.',
          unit: 'ops',
          min: 0,
          queries: [
            {
              expr: rate('sluice_peer_messages_total', 'sharing', 'direction="sent"'),
              legend: '{{sharing}}',
            },
          ],
        },
        {
          kind: 'graph',
          title: 'Messages of the busiest instance',
          description:
            'Messages sent and received per second by the instance with the most, ' +
            'which is usually a leader.',
          unit: 'ops',
          min: 0,
          queries: [
            {
              expr: `max by (sharing) (${rate('sluice_peer_messages_total', 'sharing, instance')})`,
              legend: '{{sharing}}',
            },
          ],
        },
      ],
    },
    {
      title: 'Accuracy',
      panels: [
        {
          kind: 'graph',
          title: 'Age of counters from peers',
          description: '99th percentile on arrival. Until then, an instance decides without them.',
          unit: 's',
          min: 0,
          queries: [
            {
              expr: quantile(0.99, 'sluice_peer_staleness_seconds', 'sharing'),
              legend: '{{sharing}}',
            },
          ],
        },
        {
          kind: 'graph',
          title: 'Estimated excess over limits',
          description:
            'Decisions per second of a sharing strategy × mean age of counters on arrival: ' +
            'the units that instances can allow before they receive counters from each other. ' +
            'An upper estimate for all keys together. redis and local have none.',
          unit: 'short',
          min: 0,
          queries: [
            {
              expr:
                `${DECISIONS} * on (sharing) ` +
                `(${rate('sluice_peer_staleness_seconds_sum', 'sharing')} / ` +
                `${rate('sluice_peer_staleness_seconds_count', 'sharing')})`,
              legend: '{{sharing}}',
            },
          ],
        },
        {
          kind: 'graph',
          title: 'Fallback decisions',
          description: 'Fraction of decisions without the shared counter.',
          unit: 'percentunit',
          min: 0,
          queries: [
            {
              expr: divide(
                sum(rate('sluice_fallback_decisions_total', 'job')),
                sum(rate('sluice_decisions_total', 'job')),
              ),
              legend: 'fallback',
            },
          ],
        },
        {
          kind: 'graph',
          title: 'Checks per Redis call',
          description: 'Average batch size. Larger batches need less CPU time.',
          unit: 'short',
          min: 0,
          queries: [
            {
              expr: divide(
                sum(rate('sluice_store_batch_checks_sum', 'job')),
                sum(rate('sluice_store_batch_checks_count', 'job')),
              ),
              legend: 'checks per call',
            },
          ],
        },
      ],
    },
  ],
};
