/** The metrics of each node of Redis. */
import type { StoreNodeState } from '../../base/vocabulary/telemetry.ts';
import type { Family, Histogram, HistogramFamily, HistogramTotals } from './series.ts';
import { readFamily } from './series.ts';

/** A node, and the durations of its calls since this process has known it. */
export interface StoreNodeTotals extends StoreNodeState {
  readonly seconds: HistogramTotals;
}

/** An instance reports the worst state in which any of its workers sees a node. */
const SEVERITY = { up: 0, recovering: 1, waiting: 2, unreachable: 3 } as const;

/** Combines what two processes report about a node. Each has its own connection. */
function worseOf(a: StoreNodeState, b: StoreNodeState): StoreNodeState {
  const worse = SEVERITY[b.state] > SEVERITY[a.state] ? b : a;
  return a.isReplica || b.isReplica ? { ...worse, isReplica: true } : worse;
}

/**
 * Exports the state, the calls and the latency of the nodes that have slots now. Nodes get new
 * addresses in failovers and rollouts, so each reading drops the series of nodes that have left.
 */
export class StoreNodeSeries {
  /** The durations of the calls by node. Callers add to them directly, which saves a call. */
  readonly roundtrips = new Map<string, Histogram>();
  readonly #family: HistogramFamily;
  readonly #readStates: () => readonly StoreNodeState[];

  /** @param readStates lists the current nodes, and may list a node several times */
  constructor(family: HistogramFamily, readStates: () => readonly StoreNodeState[]) {
    this.#family = family;
    this.#readStates = readStates;
  }

  /** Creates the entry of a node in {@link roundtrips}, and returns it. */
  add(node: string): Histogram {
    const histogram = this.#family.series(node);
    this.roundtrips.set(node, histogram);
    return histogram;
  }

  /** Returns each current node once, ordered by name, and forgets all other nodes. */
  refresh(): StoreNodeState[] {
    const current = new Map<string, StoreNodeState>();
    for (const seen of this.#readStates()) {
      const known = current.get(seen.node);
      current.set(seen.node, known === undefined ? seen : worseOf(known, seen));
    }

    this.#family.removeIf(([node = '']) => !current.has(node));
    for (const node of this.roundtrips.keys()) {
      if (!current.has(node)) this.roundtrips.delete(node);
    }
    return [...current.values()].sort((a, b) => (a.node < b.node ? -1 : 1));
  }

  /** Returns the current nodes by their names, for the dashboard. */
  totals(): ReadonlyMap<string, StoreNodeTotals> {
    const totals = new Map<string, StoreNodeTotals>();
    for (const state of this.refresh()) {
      totals.set(state.node, { ...state, seconds: this.#family.series(state.node).totals() });
    }
    return totals;
  }

  /** Returns the families that are scraped. */
  families(): Family[] {
    const byNode = (numberOf: (state: StoreNodeState) => number) => () =>
      this.refresh().map((state) => ({ labels: { node: state.node }, value: numberOf(state) }));
    return [
      readFamily('gauge', {
        name: 'sluice_store_node_up',
        help:
          '0 if a Redis node is unreachable, otherwise 1. The value stays 1 if the node ' +
          'refuses calls only because another shard is unreachable.',
        read: byNode(({ state }) => (state === 'unreachable' ? 0 : 1)),
      }),
      readFamily('counter', {
        name: 'sluice_store_node_calls_total',
        help: 'Total number of calls that a Redis node answered in time.',
        read: byNode(({ node }) => this.#family.series(node).count),
      }),
      readFamily('counter', {
        name: 'sluice_store_node_call_seconds_total',
        help: 'Total round-trip time of the calls that a Redis node answered in time.',
        read: byNode(({ node }) => this.#family.series(node).sum),
      }),
    ];
  }
}
