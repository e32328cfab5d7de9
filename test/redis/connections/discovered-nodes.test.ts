import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { DiscoveredNodes } from '../../../src/redis/connections/discovered-nodes.ts';
import type { ClusterNode } from '../../../src/redis/connections/slot-map.ts';

/** Each letter is the ID of a node. `A` is a new node at the address of `a`. */
function nodesOf(ids: string): ClusterNode[] {
  return [...ids].map((id) => {
    const host = id.toLowerCase();
    return { id, name: `${host}:6379`, address: { host, port: 6379 } };
  });
}

/** Returns the IDs that are known after these slot maps, in the order in which they are asked. */
function knownAfter(...maps: string[]): string {
  const discovered = new DiscoveredNodes();
  for (const ids of maps) discovered.update(nodesOf(ids));
  return [...discovered.byId.keys()].join('');
}

describe('the discovered nodes of a cluster', () => {
  it('include all replicas that a partition hides, after the listed nodes', () => {
    assert.equal(knownAfter('adebfgchi', 'abc', 'abc'), 'abcdefghi');
  });

  it('do not include nodes that have been replaced', () => {
    assert.equal(knownAfter('abc', 'ab', 'abd', 'ab', 'abe', 'a'), 'abe');
  });

  it('do not include a node whose address another node has taken', () => {
    assert.equal(knownAfter('abcd', 'aB'), 'aBcd');
    assert.equal(knownAfter('abcd', 'aD'), 'aDbc');
  });

  it('do not include the nodes of a cluster that has been rebuilt', () => {
    assert.equal(knownAfter('abcdef', 'xy', 'xz'), 'xz');
  });
});
