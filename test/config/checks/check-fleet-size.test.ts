/** Tests the warning about a configuration whose fleet is too large for a sharing strategy. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { checkFile } from '../../../src/cli/check/check.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';

function hosts(count: number): readonly string[] {
  return Array.from({ length: count }, (_, i) => `127.0.0.1:${7946 + i}`);
}

/** Runs `sluice check` with one limit for each strategy, and returns its warnings. */
function check(sharings: readonly string[], discovery: object, more: object = {}): string[] {
  const folder = temporaryFolder('sizes');
  writeFileSync(join(folder, 'peers.txt'), `# Peers\n${hosts(40).join('\n')}\n`);
  const limits = Object.fromEntries(
    sharings.map((sharing, i) => [`limit-${i}`, { key: 'ip', rate: '9000/1s', sharing }]),
  );
  const peers = { listen: '127.0.0.1:7946', discovery };
  const routes = [{ respond: {}, limits: Object.keys(limits) }];
  const file = join(folder, 'sluice.yaml');
  writeFileSync(file, JSON.stringify({ peers, routes, limits, ...more }));

  const { lines, exitCode } = checkFile(file, {});
  assert.equal(exitCode, 0, lines.join('\n'));
  return lines.flatMap((line) => /warning: (.*)/.exec(line)?.[1] ?? []);
}

test('a list of hosts above the size causes one warning, with the next step', () => {
  assert.deepEqual(check(['mesh', 'mesh', 'gossip'], { hosts: hosts(33) }), [
    'with 33 instances, the fleet has outgrown sharing: mesh (mesh is recommended for up to 32 ' +
      'instances; use sharing: gossip, random-leaders or redis; ' +
      'see docs/guides/size-a-fleet.md#maximum-fleet-size)',
  ]);
  assert.equal(check(['mesh', 'random-leaders'], { hosts: hosts(200) }).length, 2);
});

test('a file of peers and redis.instances reveal the size, too', () => {
  assert.match(check(['mesh'], { file: 'peers.txt' }).join(), /^with 40 instances/);

  const redis = { url: 'redis://127.0.0.1:6379', instances: 50 };
  assert.match(check(['mesh'], { dns: 'peers.test' }, { redis }).join(), /^with 50 instances/);
});

test('there is no warning up to the size, for unused strategies or for an unknown size', () => {
  assert.deepEqual(check(['mesh'], { hosts: hosts(32) }), []);
  assert.deepEqual(check(['random-leaders'], { hosts: hosts(100) }), []);
  assert.deepEqual(check(['local'], { hosts: hosts(300) }), []);
  assert.deepEqual(check(['mesh'], { dns: 'peers.test' }), []);
});
