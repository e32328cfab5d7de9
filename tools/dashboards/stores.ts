/** The Grafana dashboard of Redis and of the peers, through which counters are shared. */
import type { Board } from './board.ts';
import { CHOSEN, divide, quantile, RANGE, rate, sum } from './board.ts';

const CALLS_BY_NODE = rate('sluice_store_node_calls_total', 'node');

export const stores: Board = {
  uid: 'sluice-stores',
  title: 'Sluice: Redis and peers',
  description: 'Connections of instances to Redis and to their peers.',
  rows: [
    {
      title: 'Redis',
      panels: [
        {
          kind: 'graph',
          title: 'Call duration',
          description: 'Round trips to Redis, which decisions wait for.',
          unit: 's',
          min: 0,
          queries: [0.5, 0.99].map((q) => ({
            expr: quantile(q, 'sluice_store_roundtrip_seconds'),
            legend: `p${q * 100}`,
          })),
        },
        {
          kind: 'graph',
          title: 'Calls and failures',
          description: 'Calls per second, and failed ones by kind.',
          unit: 'ops',
          min: 0,
          queries: [
            {
              expr: `sum(${rate('sluice_store_roundtrip_seconds_count', 'job')})`,
              legend: 'answered',
            },
            { expr: rate('sluice_store_errors_total', 'kind'), legend: '{{kind}}' },
          ],
        },
        {
          kind: 'graph',
          title: 'Call duration by node',
          description: 'Average round trip to each shard.',
          unit: 's',
          min: 0,
          queries: [
            {
              expr: divide(rate('sluice_store_node_call_seconds_total', 'node'), CALLS_BY_NODE),
              legend: '{{node}}',
            },
          ],
        },
        {
          kind: 'graph',
          title: 'Calls by node',
          description: 'Calls per second that each shard has answered in time.',
          unit: 'ops',
          min: 0,
          queries: [{ expr: CALLS_BY_NODE, legend: '{{node}}' }],
        },
        {
          kind: 'graph',
          title: 'Instances that cannot reach a node',
          description:
            'By the address of the shard or single server. ' +
            'The line of a primary ends when a replica has taken over.',
          unit: 'short',
          min: 0,
          queries: [
            { expr: `sum by (node) (1 - sluice_store_node_up{${CHOSEN}})`, legend: '{{node}}' },
          ],
        },
        {
          kind: 'graph',
          title: 'Open circuit breakers',
          description: 'Instances that have stopped calling at least one node, or are probing it.',
          unit: 'short',
          min: 0,
          queries: [
            {
              expr: `sum by (state) (sluice_store_circuit_state{${CHOSEN},state!="closed"})`,
              legend: '{{state}}',
            },
          ],
        },
        {
          kind: 'graph',
          title: 'Checks per call',
          description: 'Average batch size. Larger batches need less CPU time.',
          unit: 'short',
          min: 0,
          queries: [
            {
              expr: divide(
                sum(rate('sluice_store_batch_checks_sum', 'job')),
                sum(rate('sluice_store_batch_checks_count', 'job')),
              ),
              legend: 'average',
            },
          ],
        },
      ],
    },
    {
      title: 'Peers',
      panels: [
        {
          kind: 'graph',
          title: 'Peers by state',
          description:
            'The lowest number of live peers that any instance sees, ' +
            'and the highest number in other states.',
          unit: 'short',
          min: 0,
          queries: [
            { expr: `min(sluice_peers{${CHOSEN},state="alive"})`, legend: 'alive' },
            {
              expr: `max by (state) (sluice_peers{${CHOSEN},state!="alive"})`,
              legend: '{{state}}',
            },
          ],
        },
        {
          kind: 'graph',
          title: 'Rejected messages',
          description: 'By reason, such as a different secret, version or clock, or a duplicate.',
          unit: 'ops',
          min: 0,
          queries: [{ expr: rate('sluice_peer_rejections_total', 'reason'), legend: '{{reason}}' }],
        },
        {
          kind: 'graph',
          title: 'Clock difference',
          description:
            'The largest difference between the clocks of two instances. ' +
            'Synchronize them with NTP.',
          unit: 's',
          min: 0,
          queries: [
            { expr: `max(sluice_peer_clock_difference_seconds{${CHOSEN}})`, legend: 'largest' },
          ],
        },
        {
          kind: 'graph',
          title: 'Messages to and from peers',
          description: 'By purpose and direction.',
          unit: 'ops',
          min: 0,
          queries: [
            {
              expr: rate('sluice_peer_messages_total', 'sharing, direction'),
              legend: '{{sharing}} {{direction}}',
            },
          ],
        },
      ],
    },
    {
      title: 'Leaders',
      panels: [
        {
          kind: 'graph',
          title: 'Partitions with a leader',
          description:
            'The sum over all instances of a fleet should be 64. ' +
            'Below that, keys have no leader; above, they have several.',
          unit: 'short',
          min: 0,
          queries: [
            {
              expr: `sum by (cluster, namespace, job, sharing) (sluice_leader_partitions{${CHOSEN}})`,
              legend: '{{cluster}} {{namespace}} {{job}} {{sharing}}',
            },
          ],
        },
        {
          kind: 'graph',
          title: 'Claims',
          description:
            'Attempts to become the leader of a partition, by result. ' +
            'They should only occur when instances start or stop.',
          unit: 'ops',
          min: 0,
          queries: [
            {
              expr: rate('sluice_leader_claims_total', 'sharing, result'),
              legend: '{{sharing}} {{result}}',
            },
          ],
        },
      ],
    },
    {
      title: 'Accuracy of counters',
      panels: [
        {
          kind: 'graph',
          title: 'Uncertain charges',
          description:
            'Charges in Redis or at a leader that may be wrong, by reason. ' +
            'An outage can cause a few; otherwise, there should be none. ' +
            'A counter can lack requests, or keep unused units until its window ends.',
          unit: 'ops',
          min: 0,
          queries: [
            { expr: rate('sluice_uncertain_charges_total', 'reason'), legend: '{{reason}}' },
          ],
        },
        {
          kind: 'graph',
          title: 'Data lost by Redis',
          description:
            'How often a process found that Redis had lost data, restarted or failed over, ' +
            'and the counters that were evicted or restored. Counters may be too low.',
          unit: 'ops',
          min: 0,
          queries: [
            { expr: sum(rate('sluice_store_rollbacks_total', 'job')), legend: 'rollbacks' },
            {
              expr: `sum(rate(sluice_counters_evicted_total{${CHOSEN},sharing="redis"}${RANGE}))`,
              legend: 'evicted',
            },
            { expr: sum(rate('sluice_counters_restored_total', 'job')), legend: 'restored' },
          ],
        },
      ],
    },
  ],
};
