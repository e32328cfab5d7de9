/**
 * Rules and dashboards in the chart's folders become objects unchanged, even if they contain
 * braces.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { before, describe, it } from 'node:test';
import { stringify } from 'yaml';
import { at, CHART, list, quickChart, render } from '../support/helm/chart.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { requireServer } from '../support/servers/servers.ts';
import { typeErrors, validate } from './kubernetes-types.ts';

const RULES = {
  groups: [
    {
      name: 'one',
      rules: [
        {
          alert: 'Refuses',
          expr: 'sum by (limit) (rate(sluice_decisions_total{result="denied"}[5m])) > 0',
          for: '5m',
          labels: { severity: 'info' },
          annotations: { summary: '{{ $labels.limit }} refuses {{ $value | humanize }} a second' },
        },
      ],
    },
  ],
};
const DASHBOARD = { title: 'Overview', panels: [{ legend: '{{limit}}', lines: 'a\nb' }], uid: 'x' };
const ON = { metrics: { prometheusRule: { enabled: true }, dashboards: { enabled: true } } };

describe('rules and dashboards', () => {
  const dir = temporaryFolder('chart-copy');
  const chart = join(dir, 'sluice');
  before(() => {
    cpSync(quickChart(), chart, { recursive: true });
    for (const folder of ['rules', 'dashboards']) {
      rmSync(join(chart, folder), { recursive: true, force: true });
      mkdirSync(join(chart, folder));
    }
    writeFileSync(join(chart, 'rules/one.yaml'), stringify(RULES));
    writeFileSync(
      join(chart, 'rules/two.yaml'),
      'groups: [{ name: two, rules: [{ record: "a:b", expr: "1" }] }]\n',
    );
    writeFileSync(join(chart, 'dashboards/overview.json'), JSON.stringify(DASHBOARD, undefined, 2));
    writeFileSync(join(chart, 'dashboards/limits.json'), JSON.stringify(DASHBOARD));
  });

  it('are copied unchanged', async () => {
    const rendered = await render({ chart, values: ON, release: 'r'.repeat(53) });
    const rule = rendered.one('PrometheusRule');
    const groups = at(rule, 'spec', 'groups');
    assert.deepEqual(
      list(groups).map((group) => at(group, 'name')),
      ['one', 'two'],
    );
    assert.deepEqual(at(groups, 0), RULES.groups[0]);
    for (const name of ['overview', 'limits']) {
      const map = rendered.one('ConfigMap', `-dashboard-${name}`);
      assert.deepEqual(JSON.parse(String(at(map, 'data', `${name}.json`))), DASHBOARD);
      assert.equal(at(map, 'metadata', 'labels', 'grafana_dashboard'), '1');
    }
    assert.deepEqual(typeErrors(rendered.manifests).flat(), []);
    await validate(rule);
    const file = join(dir, 'rules.yaml');
    writeFileSync(file, stringify({ groups }));
    execFileSync(requireServer('promtool'), ['check', 'rules', file], { stdio: 'pipe' });
  });

  it('link each alert to its section of the runbook, if its URL is known', async () => {
    const runbookUrl = 'https://git.example/sluice/docs/guides/respond-to-an-incident.md';
    const rendered = await render({
      chart,
      values: { metrics: { prometheusRule: { enabled: true, runbookUrl } } },
    });
    const groups = at(rendered.one('PrometheusRule'), 'spec', 'groups');
    const { summary } = RULES.groups[0]?.rules[0]?.annotations ?? {};
    assert.deepEqual(at(groups, 0, 'rules', 0, 'annotations'), {
      summary,
      runbook_url: `${runbookUrl}#refuses`,
    });
    assert.deepEqual(at(groups, 1, 'rules', 0), { record: 'a:b', expr: '1' });
  });

  it('have the thresholds of the values', async () => {
    const prometheusRule = { enabled: true, thresholds: { SluiceUpstreamErrorsFast: 0.25 } };
    const rendered = await render({ values: { metrics: { prometheusRule } } });
    const rules = list(at(rendered.one('PrometheusRule'), 'spec', 'groups')).flatMap((group) =>
      list(at(group, 'rules')),
    );
    const changed = rules.find((rule) => at(rule, 'alert') === 'SluiceUpstreamErrorsFast');
    assert.match(String(at(changed, 'expr')), /rate1h > 0\.25 and \S+rate5m > 0\.25 and \S+ >= 5 /);
  });

  it('are disabled by default', async () => {
    const rendered = await render({ chart });
    assert.deepEqual(
      [rendered.has('PrometheusRule'), rendered.has('ConfigMap', '-overview')],
      [false, false],
    );
  });

  it('of the chart itself all become objects', async () => {
    const names = (folder: string, end: string): readonly string[] =>
      existsSync(join(CHART, folder))
        ? readdirSync(join(CHART, folder)).filter((name) => name.endsWith(end))
        : [];
    const rendered = await render({ values: ON });
    const maps = rendered.manifests.filter(({ metadata }) => metadata.name.includes('-dashboard-'));
    assert.equal(maps.length, names('dashboards', '.json').length);
    assert.equal(rendered.has('PrometheusRule'), names('rules', '.yaml').length > 0);
  });
});

describe('the ServiceMonitor', () => {
  it('scrapes every 15 s, as Grafana assumes, unless the interval is empty', async () => {
    const intervalWith = async (settings: object) => {
      const serviceMonitor = { enabled: true, ...settings };
      const rendered = await render({ values: { metrics: { serviceMonitor } } });
      const [endpoint] = list(at(rendered.one('ServiceMonitor'), 'spec', 'endpoints'));
      return at(endpoint, 'interval');
    };
    assert.equal(await intervalWith({}), '15s');
    assert.equal(await intervalWith({ interval: '' }), undefined);
  });
});
