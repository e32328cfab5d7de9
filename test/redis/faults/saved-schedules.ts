/** Schedules that every run plays, because they have found a bug or are common in production. */
import type { NodeRole, PodMove, Schedule, ScheduleStep } from './schedule.ts';
import { CLUSTER_NODES, PRIMARIES, REPLICAS, SENTINEL_NODES } from './schedule.ts';

const ISOLATE_PRIMARY: ScheduleStep = { kind: 'split', side: ['p0'], otherSide: ['r0', 'r1'] };

function wait(seconds: number): ScheduleStep {
  return { kind: 'wait', seconds };
}

function crash(node: NodeRole): ScheduleStep {
  return { kind: 'crash', node, target: 'server', loses: 'nothing' };
}

/** By default, the pods are back immediately, with new addresses and correct names. */
function move(nodes: readonly NodeRole[], details: Partial<PodMove> = {}): ScheduleStep {
  return { kind: 'move', nodes, addresses: 'new', awaySeconds: 0, dnsLagSeconds: 0, ...details };
}

export const SAVED_SCHEDULES: Readonly<Record<string, Schedule>> = {
  // During the split, the primaries omit their replicas from the slot map. When the primaries die,
  // all seeds are dead, so a gateway finds the new primaries only if it remembers the replicas.
  'replicas take over after a split, and all seeds die': {
    store: { kind: 'cluster', announcesNames: true, requiresFullCoverage: false },
    seeds: { g0: 'three', g1: 'three', g2: 'three' },
    freshClientSeeds: 'all',
    rounds: [
      [
        { kind: 'split', side: PRIMARIES, otherSide: REPLICAS },
        wait(12),
        { kind: 'takeover', nodes: REPLICAS },
        ...PRIMARIES.map(crash),
      ],
    ],
  },

  // The first sentinel is isolated together with the old primary, and still names it.
  'a gateway starts while one sentinel is outdated': {
    store: { kind: 'sentinel', announcesNames: false, requiresReplica: true },
    seeds: { g0: 'all', g1: 'all', g2: 'all' },
    rounds: [[ISOLATE_PRIMARY, wait(10), { kind: 'restart-gateway', gateway: 'g1' }]],
  },

  'a Cluster in a StatefulSet': {
    store: { kind: 'cluster', announcesNames: true, requiresFullCoverage: false },
    seeds: { g0: 'three', g1: 'all', g2: 'service' },
    rounds: [
      [move(['p0', 'p1'], { addresses: 'swapped', dnsLagSeconds: 5 })],
      [move(CLUSTER_NODES, { addresses: 'swapped', awaySeconds: 2, dnsLagSeconds: 5 })],
      [move(CLUSTER_NODES, { awaySeconds: 6 })],
      [
        { kind: 'handover', node: 'r0' },
        wait(3),
        move(['p0'], { awaySeconds: 2 }),
        { kind: 'handover', node: 'r1' },
        wait(3),
        move(['p1'], { awaySeconds: 2 }),
      ],
      [move(['p0', 'r0'], { addresses: 'swapped', dnsLagSeconds: 5 })],
      [{ kind: 'dns-outage', seconds: 8 }, move(['p1'])],
      [
        { kind: 'cut', gateways: ['g0', 'g2'], nodes: CLUSTER_NODES, drops: 'both' },
        move(PRIMARIES, { addresses: 'swapped', awaySeconds: 6 }),
        wait(6),
        { kind: 'heal-network' },
      ],
      [{ kind: 'crash', node: 'p2', target: 'server', loses: 'disk' }, move(['p2'])],
      [
        { kind: 'reshard', from: 'p0', to: 'p1' },
        move(['p1'], { dnsLagSeconds: 5 }),
        { kind: 'change-password', fileLagSeconds: 2 },
      ],
    ],
  },

  // An isolated primary keeps accepting writes, so only the sentinels can reveal a failover.
  'sentinels in a StatefulSet': {
    store: { kind: 'sentinel', announcesNames: true, requiresReplica: false },
    seeds: { g0: 'all', g1: 'all', g2: 'all' },
    rounds: [
      [move(['r0', 'r1']), wait(6), ISOLATE_PRIMARY, wait(10)],
      [move(['p0'], { awaySeconds: 6 })],
      [ISOLATE_PRIMARY, wait(10)],
      [move(SENTINEL_NODES, { addresses: 'swapped', dnsLagSeconds: 5 })],
      [
        { kind: 'cut', gateways: ['g0', 'g2'], nodes: ['r0', 'r1'], drops: 'both' },
        ISOLATE_PRIMARY,
        wait(15),
      ],
      [
        move(SENTINEL_NODES, { awaySeconds: 2 }),
        wait(8),
        { kind: 'sentinel-failover', node: 'r0' },
      ],
      [move(['p0', 'r0'], { addresses: 'swapped', dnsLagSeconds: 5 })],
      [{ kind: 'dns-outage', seconds: 8 }, crash('p0')],
      [ISOLATE_PRIMARY, wait(8), { kind: 'restart-gateway', gateway: 'g2' }],
    ],
  },
};
