/**
 * Runs the hook and the probe of the Redis Cluster example against real servers.
 * tools/cluster-test tests the whole example with real pods.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { posix } from 'node:path';
import { describe, it } from 'node:test';
import { parseAllDocuments } from 'yaml';
import { readRecipe } from '../support/docs/markdown.ts';
import { readAclRule } from '../support/docs/redis-acl-rule.ts';
import { freePort } from '../support/machine/free-port.ts';
import type { Redis } from '../support/servers/redis.ts';
import { startRedisCluster } from '../support/servers/redis-cluster.ts';
import { requireServer } from '../support/servers/servers.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE_MS } from '../support/time/patience.ts';
import { RedisPod } from './redis-pod.ts';

const EXAMPLE = new URL('../../helm/examples/redis-cluster.yaml', import.meta.url);
const objects = parseAllDocuments(readFileSync(EXAMPLE, 'utf8')).map((each) => each.toJS());
const scripts = objects.find(({ kind }) => kind === 'ConfigMap').data;
const [container] = objects.find(({ kind }) => kind === 'StatefulSet').spec.template.spec
  .containers;

/** Runs the script of a hook or a probe as in the pod of `node`. Returns whether it succeeds. */
function runOn(node: Redis, action: { exec: { command: [string, string] } }): Promise<boolean> {
  const [shell, path] = action.exec.command;
  // POSIX allows no hyphen in the name of a function, and an alias applies from the next line on.
  const alias = `alias redis-cli='"${requireServer('redis-cli')}" -p ${node.port}'`;
  return new Promise((resolve) => {
    const script = `${alias}\n${scripts[posix.basename(path)]}`;
    execFile(shell, ['-c', script], (error) => resolve(error === null));
  });
}

const isReady = (node: Redis): Promise<boolean> => runOn(node, container.readinessProbe);
const roleOf = async (node: Redis): Promise<string | undefined> =>
  (await node.cli('ROLE')).split('\n')[0];

describe('the Redis Cluster example', () => {
  it('starts a node with the settings and the user of the guide', async () => {
    const settings = readRecipe('Cluster', 'docs/guides/make-redis-highly-available.md', 'text');
    for (const line of settings.split('\n')) {
      if (/^(#|requirepass|masterauth|user) /.test(line)) continue;
      assert.ok(scripts['redis.conf'].includes(line), `the example lacks "${line}"`);
    }

    await using pod = new RedisPod(await freePort(), []);
    await pod.start('::1');
    const userOfExample = await pod.cli('ACL', 'GETUSER', 'shop');
    await pod.cli('ACL', 'DELUSER', 'shop');
    await pod.cli(...readAclRule('cluster').split(' '));
    assert.equal(userOfExample, await pod.cli('ACL', 'GETUSER', 'shop'));
  });

  it('hands a primary over to its replica, once the replica is in sync', async () => {
    await using cluster = await startRedisCluster({ primaries: 1, nodeTimeoutMs: PATIENCE_MS });
    const [primary, replica] = cluster.nodes;
    assert.ok(primary && replica);
    await eventually('the primary is ready', () => isReady(primary));
    await eventually('the replica is ready', () => isReady(replica));

    // With a wrong user, the replica cannot connect again.
    await replica.cli('CONFIG', 'SET', 'masterauth', 'wrong');
    await replica.cli('CONFIG', 'SET', 'masteruser', 'unknown');
    await replica.cli('CLIENT', 'KILL', 'TYPE', 'master');
    await primary.cli('SET', 'counter', '7');
    const stopping = runOn(primary, container.lifecycle.preStop);
    assert.equal(await isReady(replica), false);

    await replica.cli('CONFIG', 'SET', 'masteruser', '');
    await replica.cli('CONFIG', 'SET', 'masterauth', '');
    assert.equal(await stopping, true);
    assert.deepEqual([await roleOf(primary), await roleOf(replica)], ['slave', 'master']);
    assert.equal(await replica.cli('GET', 'counter'), '7');
  });

  it('reports an empty node as ready only before it joins a cluster', async () => {
    await using cluster = await startRedisCluster({ primaries: 1, replicas: 0, empty: 1 });
    const [primary, empty] = cluster.nodes;
    assert.ok(primary && empty);
    assert.equal(await isReady(empty), false);

    await primary.stop();
    await empty.cli('CLUSTER', 'RESET');
    assert.equal(await isReady(empty), true);
  });
});
