/** Checks the Prometheus rules: syntax, behavior, metrics and runbook. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { parse } from 'yaml';
import { createFamilies } from '../../../src/telemetry/metrics/metric-families.ts';
import { Metrics } from '../../../src/telemetry/metrics/metrics.ts';
import { readSections } from '../../support/docs/markdown.ts';
import type { RuleTest } from '../../support/helm/rule-tests.ts';
import { SHIPPED_GROUPS, testRules } from '../../support/helm/rule-tests.ts';
import { scrapeText } from '../../support/instances/metrics.ts';
import { requireServer } from '../../support/servers/servers.ts';

const RUNBOOK_TITLES = readSections('docs/guides/respond-to-an-incident.md').map(
  ({ title }) => title,
);
const ROOT = fileURLToPath(new URL('../../..', import.meta.url));
const RULES = 'helm/sluice/rules/sluice.rules.yaml';
const TESTS = 'test/helm/alerts/sluice.rules.test.yaml';

interface RuleTests {
  readonly evaluation_interval: string;
  readonly tests: readonly (RuleTest & {
    readonly alert_rule_test: readonly {
      readonly alertname: string;
      readonly exp_alerts: readonly unknown[];
    }[];
  })[];
}

const file: RuleTests = parse(readFileSync(ROOT + TESTS, 'utf8'));
const rules = SHIPPED_GROUPS.flatMap((group) => group.rules);
const alerts = rules.filter((rule) => rule.alert !== undefined);

describe('alerts and recording rules', () => {
  it('are valid', () => {
    execFileSync(requireServer('promtool'), ['check', 'rules', ROOT + RULES], { stdio: 'pipe' });
  });

  it('pass the tests of promtool', () => testRules(file.tests, file.evaluation_interval));

  it('pass the same tests without stale markers', () => {
    const tests = file.tests
      .filter((test) => test.input_series.some(({ values }) => values.includes('stale')))
      .map((test) => ({
        ...test,
        input_series: test.input_series.map(({ series, values }) => ({
          series,
          values: values.replaceAll('stale', '_'),
        })),
      }));

    testRules(tests, file.evaluation_interval);
  });

  it('have a test in which each alert fires, and one in which it stays silent', () => {
    const checks = file.tests.flatMap((test) => test.alert_rule_test);

    for (const { alert } of alerts) {
      const counts = checks
        .filter(({ alertname }) => alertname === alert)
        .map((check) => check.exp_alerts.length);
      assert.ok(
        counts.some((count) => count > 0),
        `${alert} never fires`,
      );
      assert.ok(counts.includes(0), `${alert} is never silent`);
    }
  });

  it('format no number with a prefix such as m for a thousandth', () => {
    for (const { alert, annotations } of alerts) {
      assert.doesNotMatch(JSON.stringify(annotations), /\bhumanize(?:1024)?\b/, alert);
    }
  });

  it('never merge fleets of different namespaces or clusters', () => {
    for (const { expr, alert, record } of rules) {
      const name = alert ?? record;
      assert.doesNotMatch(expr, /\b(?:sum|min|max|avg|count) ?\(/, name);
      for (const [clause] of expr.matchAll(/\b(?:by|on) ?\(.*?\)/g)) {
        assert.match(clause, /\(cluster, namespace, job\b/, name);
      }
    }
  });

  it('have a section in the runbook for each alert, in the same order', () => {
    const sections = RUNBOOK_TITLES.filter((title) => /^\w+$/.test(title));
    assert.deepEqual(
      sections,
      alerts.map(({ alert }) => alert),
    );
    for (const { alert = '', annotations, labels } of alerts) {
      assert.match(labels?.['severity'] ?? '', /^(critical|warning|info)$/);
      assert.ok(annotations?.['summary'] && annotations['description'], alert);
    }
  });

  it('follow the symptoms in the runbook', () => {
    assert.deepEqual(RUNBOOK_TITLES.slice(0, -alerts.length), [
      'The service is slow',
      'Customers report 429s',
      'The limit is exceeded',
      'Traffic has jumped',
      'A pod is not ready',
      'Redis is full',
      'Block a client without Redis',
      'Other symptoms',
    ]);
  });

  it('query only metrics that an instance exports or another rule records', async () => {
    const metrics = new Metrics({ version: '1' });
    const body = await scrapeText(metrics);
    metrics.close();
    const exported = new Set(
      [...body.matchAll(/^# TYPE (\S+) (\w+)/gm)].flatMap(([, name = '', type]) =>
        seriesOf(name, type),
      ),
    );
    for (const family of Object.values(createFamilies()))
      for (const name of seriesOf(family.name, 'histogram')) exported.add(name);
    const recorded = new Set(rules.flatMap(({ record }) => record ?? []));
    for (const { expr, alert, record } of rules) {
      for (const [name] of expr.matchAll(/\b(?:sluice|nodejs|process)[\w:]+(?=[{[ )]|$)/g)) {
        assert.ok(
          exported.has(name) || recorded.has(name),
          `${alert ?? record} queries ${name}, which does not exist`,
        );
      }
    }
  });
});

function seriesOf(name: string, type: string | undefined): string[] {
  return type === 'histogram' ? [name, `${name}_bucket`, `${name}_sum`, `${name}_count`] : [name];
}
