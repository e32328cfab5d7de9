/** The list of thresholds agrees with the rule file. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { parse } from 'yaml';
import { at, list, readChartFile } from '../../../test/support/helm/chart.ts';
import { THRESHOLDS } from '../thresholds.ts';

/** The alerts that have a threshold. As in the chart, it is the first "> number" of the alert. */
const alerts = list(at(parse(readChartFile('rules/sluice.rules.yaml')), 'groups'))
  .flatMap((group) => list(at(group, 'rules')))
  .flatMap((rule) => {
    const name = at(rule, 'alert');
    const expression = String(at(rule, 'expr'));
    const numbers = [...expression.matchAll(/> ([0-9.]+)/g)].map(([, number = '']) => number);
    const [threshold] = numbers;
    if (typeof name !== 'string' || threshold === undefined) return [];
    return [{ name, expression, numbers, threshold }];
  });

it('the list has exactly the thresholds of the rule file, with their defaults', () => {
  assert.deepEqual(
    new Map(Object.entries(THRESHOLDS).map(([name, threshold]) => [name, threshold.default])),
    new Map(alerts.map(({ name, threshold }) => [name, Number(threshold)])),
  );
});

it('the unit of a threshold fits its expression, and limits a share or a quantile', () => {
  for (const { name, expression, threshold } of alerts) {
    const { unit = '', below = Number.POSITIVE_INFINITY } = THRESHOLDS[name] ?? {};
    const isShare = /:ratio_|_ratio\b| \/ /.test(expression);
    const isQuantile = /:p99_|histogram_quantile/.test(expression);
    assert.equal(unit.startsWith('share'), isShare, name);
    assert.equal(unit.startsWith('seconds'), isQuantile, name);
    assert.equal(Number.isFinite(below), isShare || isQuantile, name);
    assert.ok(Number(threshold) < below, name);
  }
});

it('no other number of an alert starts with its threshold, which the chart would replace', () => {
  for (const { name, numbers, threshold } of alerts) {
    const longer = numbers.filter((number) => number !== threshold && number.startsWith(threshold));
    assert.deepEqual(longer, [], name);
  }
});
