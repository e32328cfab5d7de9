/** Runs unit tests of the shipped Prometheus rules with promtool. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { stringify } from 'yaml';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { requireServer } from '../servers/servers.ts';

const RULES = fileURLToPath(
  new URL('../../../helm/sluice/rules/sluice.rules.yaml', import.meta.url),
);

/** One entry of `tests` in a test file of promtool. */
export interface RuleTest {
  readonly input_series: readonly { readonly series: string; readonly values: string }[];
  readonly [field: string]: unknown;
}

/** Fails with the output of promtool unless all tests pass. */
export function testRules(tests: readonly RuleTest[], evaluationInterval: string): void {
  const file = join(temporaryFolder('alerts'), 'test.yaml');
  const content = { rule_files: [RULES], evaluation_interval: evaluationInterval, tests };
  writeFileSync(file, stringify(content));

  const promtool = requireServer('promtool');
  const { status, stdout, stderr } = spawnSync(promtool, ['test', 'rules', file], {
    encoding: 'utf8',
  });
  assert.equal(status, 0, stdout + stderr);
}
