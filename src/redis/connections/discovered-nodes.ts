/** Remembers the nodes of a Redis Cluster, which are asked when the primaries are gone. */
import type { ClusterNode } from './slot-map.ts';

/**
 * A slot map omits the replicas that its sender cannot reach. During a network partition, those are
 * the nodes that may take over, so it is not enough to remember the last map.
 *
 * A map does not show whether an omitted node is cut off or removed. This class therefore keeps as
 * many nodes as the largest map has had. If a map lists three of nine nodes, the other six stay. If
 * it lists nine again, any node that is still omitted has been replaced, and is forgotten.
 */
export class DiscoveredNodes {
  #byId: ReadonlyMap<string, ClusterNode> = new Map();
  #largestMapSize = 0;

  /** The nodes of the last slot map, followed by omitted nodes, most recently listed first. */
  get byId(): ReadonlyMap<string, ClusterNode> {
    return this.#byId;
  }

  /** Returns whether the nodes of a slot map include a known node. Node IDs are globally unique. */
  isSameCluster(nodes: readonly ClusterNode[]): boolean {
    return nodes.some(({ id }) => this.#byId.has(id));
  }

  /** Records the nodes of a new slot map. The map of another cluster replaces all known nodes. */
  update(nodes: readonly ClusterNode[]): void {
    const listed = new Map(nodes.map((node) => [node.id, node]));
    if (!this.isSameCluster(nodes)) {
      this.#byId = listed;
      this.#largestMapSize = listed.size;
      return;
    }

    const listedNames = new Set(nodes.map(({ name }) => name));
    const omitted = [...this.#byId].filter(
      ([id, { name }]) => !listed.has(id) && !listedNames.has(name),
    );
    this.#largestMapSize = Math.max(this.#largestMapSize, listed.size);
    this.#byId = new Map([...listed, ...omitted].slice(0, this.#largestMapSize));
  }
}
