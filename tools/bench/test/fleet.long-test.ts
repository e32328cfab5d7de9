/** Runs the benchmark of large fleets with a small one. Asserts nothing that depends on speed. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import { REDIS_SERVER } from '../../../test/support/servers/redis.ts';
import { requireServer } from '../../../test/support/servers/servers.ts';
import type { FleetResult } from '../fleet/measure-fleet.ts';

const MAIN = join(import.meta.dirname, '../fleet/main.ts');
const INSTANCES = 20;
/** No check may time out because the machine is busy. */
const TIMEOUT_MS = 10_000;

/** Returns when the benchmark and its drivers have ended, because they share their stderr. */
function runBenchmark(args: readonly string[], env = process.env) {
  return spawnSync(process.execPath, [MAIN, ...args], { encoding: 'utf8', env, timeout: 200_000 });
}

test('a fleet gets through the restart of the node with its heartbeats', () => {
  requireServer(REDIS_SERVER);
  const folder = temporaryFolder('fleet');
  const file = join(folder, 'results.json');
  const args = [`--sizes=${INSTANCES}`, '--seconds=3', `--timeout=${TIMEOUT_MS}`, `--json=${file}`];

  const { status, stdout, stderr } = runBenchmark(args, { ...process.env, TMPDIR: folder });

  assert.equal(status, 0, stdout + stderr);
  const [fleet]: FleetResult[] = JSON.parse(readFileSync(file, 'utf8')).fleets;
  assert(fleet?.idle && fleet.traffic && fleet.restart && fleet.busiestKeys);
  const { idle, traffic, restart } = fleet;

  assert.equal(idle.checks, 0);
  assert(Number(idle.nodes[0]?.callsPerSecond) > 0, 'the first node gets the heartbeats');
  for (const node of idle.nodes) assert(node.connections >= INSTANCES);
  assert(traffic.checks > 0);
  assert.equal(traffic.fallbacks, 0);

  assert(restart.affectedCustomers > 0 && restart.fallbacks > 0, 'the outage reaches customers');
  assert(restart.excess['used-up'] > 0, 'instances that do not know a key allow their share');
  assert(Math.max(...Object.values(restart.excess)) <= restart.excessBound);
  assert(restart.otherNodes.checks > 0);
  assert.equal(restart.otherNodes.fallbacks, 0);

  assert.match(stdout, /^\| instances \| 20 \| 10,000 \|$/m);
  assert.match(stdout, /^\| connections of a node \| \d+ \| [\d,]+ \(extrapolated\) \|$/m);
  assert.match(stdout, /^\| restart: recovery time \| [\d.]+ s \| 31 s \(by design\) \|$/m);
  const folders = readdirSync(folder).filter((name) => name.startsWith('sluice-redis-'));
  assert.deepEqual(folders, []);
});

test('hosts that ask three instances through forward auth get exactly their quotas', () => {
  requireServer(REDIS_SERVER);

  const { status, stdout, stderr } = runBenchmark(['--hosts=400', `--timeout=${TIMEOUT_MS}`]);

  assert.equal(status, 0, stdout + stderr);
  assert.partialDeepStrictEqual(JSON.parse(stdout), { checks: 1_200, allowed: 600, fallbacks: 0 });
});

test('an invalid option is named', () => {
  const { status, stderr } = runBenchmark(['--sizes=100,many']);

  assert.equal(status, 2);
  assert.match(stderr, /^--sizes: expected a whole number of at least 4, got many /);
});
