/** Runs unit tests of the shipped Prometheus rules with promtool. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { requireServer } from '../servers/servers.ts';
import { readChartFile } from './chart.ts';

export interface Rule {
  readonly alert?: string;
  readonly record?: string;
  readonly expr: string;
  readonly labels?: Readonly<Record<string, string>>;
  readonly annotations?: Readonly<Record<string, string>>;
}

export interface RuleGroup {
  readonly rules: readonly Rule[];
}

/** One entry of `tests` in a test file of promtool. */
export interface RuleTest {
  readonly input_series: readonly { readonly series: string; readonly values: string }[];
  readonly [field: string]: unknown;
}

export const SHIPPED_GROUPS: readonly RuleGroup[] = parse(
  readChartFile('rules/sluice.rules.yaml'),
).groups;

/** Matches a query that can have a result although no metric or alert that it names exists. */
const NEEDS_NO_INPUT = /absent|vector\(|__name__|ALERTS(?!\{alertname=")/;

/** Fails with the output of promtool unless all tests pass. */
export function testRules(
  tests: readonly RuleTest[],
  evaluation_interval: string,
  groups = SHIPPED_GROUPS,
): void {
  const cwd = temporaryFolder('alerts');
  const save = (name: string, content: object): string => {
    writeFileSync(join(cwd, name), JSON.stringify(content));
    return name;
  };
  const files = tests.map((test, i) => {
    const rules = save(`rules-${i}.json`, { groups: reachableGroups(groups, test) });
    return save(`test-${i}.json`, { rule_files: [rules], evaluation_interval, tests: [test] });
  });

  const promtool = requireServer('promtool');
  const { status, stdout, stderr } = spawnSync(promtool, ['test', 'rules', ...files], {
    cwd,
    env: { GOGC: '400' },
    encoding: 'utf8',
  });
  assert.equal(status, 0, stdout + stderr);
}

/**
 * Leaves out the rules that cannot have a result, because they read neither the input of the test
 * nor a rule that depends on it. promtool would spend most of its time on evaluating them.
 */
function reachableGroups(groups: readonly RuleGroup[], test: RuleTest): RuleGroup[] {
  const names = new Set(test.input_series.map(({ series }) => series.replace(/\{.*/, '')));
  const isReachable = ({ expr }: Rule): boolean =>
    NEEDS_NO_INPUT.test(expr) || expr.split(/[^\w:]+/).some((word) => names.has(word));

  const rules = groups.flatMap((group) => group.rules);
  for (let known = -1; known < names.size; ) {
    known = names.size;
    for (const { record, alert } of rules.filter(isReachable)) names.add(String(record ?? alert));
  }
  return groups.map((group) => ({ ...group, rules: group.rules.filter(isReachable) }));
}
