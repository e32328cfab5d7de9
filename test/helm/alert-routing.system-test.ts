/** The values with which a team fits the chart's alerts to its routing. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { at, render } from '../support/helm/chart.ts';
import type { Rule, RuleGroup } from '../support/helm/rule-tests.ts';
import { testRules } from '../support/helm/rule-tests.ts';

async function groupsWith(values: object) {
  const prometheusRule = { enabled: true, ...values };
  const rendered = await render({ values: { metrics: { prometheusRule } } });
  return at(rendered.one('PrometheusRule'), 'spec', 'groups') as RuleGroup[];
}

async function rulesWith(values: object): Promise<Rule[]> {
  return (await groupsWith(values)).flatMap(({ rules }) => rules);
}

it('additionalRuleLabels adds labels to every alert, and changes nothing else', async () => {
  // Null is how `--reuse-values` presents a value that is new.
  const shipped = await rulesWith({ additionalRuleLabels: null, disabled: null });
  const withTeam = (rule: Rule) => ({ ...rule, labels: { ...rule.labels, team: 'platform' } });

  assert.deepEqual(
    await rulesWith({ additionalRuleLabels: { team: 'platform' } }),
    shipped.map((rule) => (rule.alert === undefined ? rule : withTeam(rule))),
  );
});

it('disabled removes only the alerts that are true, even if they have a threshold', async () => {
  const shipped = await rulesWith({});
  const disabled = { SluiceManyDenials: true, SluiceCircuitOpen: false };

  assert.deepEqual(
    await rulesWith({ disabled, thresholds: { SluiceManyDenials: 0.5 } }),
    shipped.filter(({ alert }) => alert !== 'SluiceManyDenials'),
  );
});

it('without any alert, the recording rules stay, and no group is empty', async () => {
  const shipped = await rulesWith({});
  const disabled = Object.fromEntries(
    shipped.flatMap(({ alert }) => (alert ? [[alert, true]] : [])),
  );

  const groups = await groupsWith({ disabled });

  assert.ok(groups.every(({ rules }) => rules.length > 0));
  assert.deepEqual(
    groups.flatMap(({ rules }) => rules),
    shipped.filter(({ alert }) => alert === undefined),
  );
});

it('with the label cluster, the alerts that keep themselves firing still do so', async () => {
  const groups = await groupsWith({ additionalRuleLabels: { cluster: 'prod' } });
  // Fallbacks go on for ten minutes, and then pause.
  const series = 'sluice_fallback_decisions_total{job="sluice",limit="api",policy="local"}';
  const fallbacks = {
    interval: '30s',
    input_series: [{ series, values: '0+10x20 200x10' }],
    promql_expr_test: [
      {
        expr: 'count(ALERTS{alertname="SluiceFallbackDecisions",cluster="prod"})',
        eval_time: '12m',
        exp_samples: [{ labels: '{}', value: 1 }],
      },
    ],
  };
  // Scrapes fail for more than six hours.
  const down = {
    interval: '1m',
    input_series: [
      { series: 'sluice_build_info{job="sluice"}', values: '1 stale' },
      { series: 'up{job="sluice"}', values: '1 0x370' },
    ],
    promql_expr_test: [
      {
        expr: 'count(ALERTS{alertname="SluiceDown",alertstate="firing",cluster="prod"})',
        eval_time: '370m',
        exp_samples: [{ labels: '{}', value: 1 }],
      },
      { expr: 'ALERTS{alertname="SluiceInstanceDown"}', eval_time: '370m', exp_samples: [] },
    ],
  };

  testRules([fallbacks, down], '1m', groups);
});
