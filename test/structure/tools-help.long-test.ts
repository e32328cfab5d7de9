/** Every tool reads its command line before it does any work. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { it } from 'node:test';
import manifest from '../../package.json' with { type: 'json' };

const ROOT = join(import.meta.dirname, '../..');

const TOOLS_WITH_SCRIPT = Object.values(manifest.scripts).flatMap(
  (script) => /\bnode (tools\/\S+\.ts)/.exec(script)?.[1] ?? [],
);
const TOOLS_WITHOUT_SCRIPT = [
  'tools/bench/distance.ts',
  'tools/bench/failures.ts',
  'tools/bench/fleet/main.ts',
  'tools/bench/leases.ts',
  'tools/bench/library.ts',
  'tools/bench/limits/main.ts',
  'tools/bench/publish.ts',
  'tools/bench/recovery/main.ts',
  'tools/bench/redis-sizing.ts',
  'tools/bench/run.ts',
  'tools/bench/transports.ts',
  'tools/cluster-test/main.ts',
  'tools/demo/check-in-grafana.ts',
  'tools/demo/compare.ts',
  'tools/demo/picture.ts',
  'tools/lab/update-docs.ts',
  'tools/release/package.ts',
  'tools/simulate/find-planted-bugs.ts',
  'tools/upgrade-test/main.ts',
  'tools/upgrade-test/write-sample.ts',
];

function run(tool: string, flag: string) {
  return spawnSync(process.execPath, [tool, flag], { cwd: ROOT, encoding: 'utf8' });
}

for (const tool of new Set([...TOOLS_WITH_SCRIPT, ...TOOLS_WITHOUT_SCRIPT])) {
  it(`${tool} prints its usage, and rejects an unknown flag without a stack`, () => {
    const help = run(tool, '--help');
    assert.equal(help.status, 0, help.stderr);
    assert.match(help.stdout, /^usage: /im);

    const { status, stderr } = run(tool, '--unknown');
    assert.notEqual(status, 0);
    assert.match(stderr, /unknown option/i);
    assert.doesNotMatch(stderr, /^\s+at /m);
  });
}
