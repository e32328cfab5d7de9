/** A number in the values means what it says, or is rejected. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { parse, stringify } from 'yaml';
import { loadConfig } from '../../src/config/load-config.ts';
import { at, config, list, render, renderedConfig, tryRender } from '../support/helm/chart.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { requireServer } from '../support/servers/servers.ts';

/** Writes YAML to a file, because values that pass through JSON lose the spelling of numbers. */
function save(text: string): string {
  const file = join(temporaryFolder('numeric-values'), 'file.yaml');
  writeFileSync(file, text);
  return file;
}

describe('a value that Sluice compares as a string', { concurrency: 2 }, () => {
  const configWith = (value: string): string => `
  routes: [{ respond: { body: ok }, limits: [tenant] }]
  limits:
    tenant:
      key: header:x-tenant
      rate: 2/1h
      sharing: local
      match: { "header:x-a": ${value} }
      except: [{ "header:x-b": [other, ${value}] }]
      overrides: [{ key: ${value}, rate: 10/1h }]`;
  const valuesWith = (value: string) => ({ files: [save(`config:${configWith(value)}`)] });
  const needsQuotes = (path: string): string =>
    `at '/config/${path}': value must be 'a string: put it in quotes`;

  // Helm reads NO, the code of Norway, as false.
  for (const value of ['1234567890123456789', '00123', '15169', '1.10', 'NO']) {
    it(`needs quotes around ${value}, in overrides and in conditions`, async () => {
      const { code, stderr } = await tryRender(valuesWith(value));
      assert.notEqual(code, 0);
      for (const path of ['match/header:x-a', 'except/0/header:x-b/1', 'overrides/0/key']) {
        assert.ok(stderr.includes(needsQuotes(`limits/tenant/${path}`)), stderr);
      }
    });
  }

  it('needs quotes in other settings, too', async () => {
    const jwt = { jwks: 'https://id.example/keys', issuer: 'https://id.example', audience: 123 };
    const { stderr } = await tryRender({ values: { config: config({ jwt }) } });
    assert.ok(stderr.includes(needsQuotes('jwt/audience')), stderr);
  });

  const reference = '$'.concat('{ID}');
  for (const value of ['"1234567890123456789"', '"00123"', '"0.5"', '42-*', `"${reference}"`]) {
    it(`reaches the pods unchanged as ${value}`, async () => {
      const inPods = parse(renderedConfig(await render(valuesWith(value))));
      assert.deepEqual(inPods.limits, parse(configWith(value)).limits);
    });
  }

  it('needs no quotes in a file that Sluice reads itself', () => {
    const result = loadConfig(configWith('00123'), 'sluice.yaml', {});
    assert.deepEqual('errors' in result ? result.errors : [], []);
  });
});

it('amounts, statuses and names of plans need no quotes', async () => {
  const text = `
  routes:
    - { match: { path: /old }, redirect: { to: /new, status: 301 } }
    - { respond: { status: 200, body: ok }, maxBodyBytes: 10485760, limits: [tenant] }
  limits:
    tenant:
      key: ip
      rate: 2/1h
      burst: 5000000
      cost: 5
      response: { status: 503 }
      plans: { 2024: { burst: 10 } }
      overrides: [{ key: 10.0.0.1, burst: 20 }]`;
  const values = `persistence: { enabled: false }\nconfig:${text}`;
  const inPods = parse(renderedConfig(await render({ files: [save(values)] })));
  assert.deepEqual({ routes: inPods.routes, limits: inPods.limits }, parse(text));
});

describe('thresholds', { concurrency: 2 }, () => {
  const valuesWith = (thresholds: object) => ({
    values: { metrics: { prometheusRule: { enabled: true, thresholds } } },
  });

  for (const [alert, threshold, expected] of [
    ['SluiceCertificateExpiring', 30, 'below 1 (unit: share of the certificate lifetime'],
    ['SluiceUpstreamErrorsFast', 5, 'below 1 (unit: share of'],
    ['SluiceManyDenials', 1, 'below 1 (unit: share of'],
    ['SluiceStoreSlow', 20, 'below 1 (unit: seconds'],
    ['SluiceCountersStale', 60, 'below 60 (unit: seconds'],
    ['SluiceEventLoopLag', 100, 'below 5 (unit: seconds'],
  ] as const) {
    it(`reject ${alert}: ${threshold}, and name the unit`, async () => {
      const { code, stderr } = await tryRender(valuesWith({ [alert]: threshold }));
      assert.notEqual(code, 0);
      const error = `/${alert}': value must be 'a number ${expected}`;
      assert.ok(stderr.includes(error), stderr);
    });
  }

  it('accept values that can be reached, also if Helm prints them with an exponent', async () => {
    const thresholds = {
      SluiceCertificateExpiring: 0.99,
      SluiceManyDenials: 0,
      SluiceUpstreamErrorsSlow: 0.00001,
      SluiceStoreSlow: 0.5,
      SluiceCountersStale: 30,
      SluiceEventLoopLag: 2,
      SluicePeersUnreachable: 3,
      SluiceSheddingLoad: 100_000_000,
    };
    const spec = at((await render(valuesWith(thresholds))).one('PrometheusRule'), 'spec');
    const rules = list(at(spec, 'groups')).flatMap((group) => list(at(group, 'rules')));
    for (const [alert, threshold] of Object.entries(thresholds)) {
      const rule = rules.find((each) => at(each, 'alert') === alert);
      assert.equal(Number(/> (\S+)/.exec(String(at(rule, 'expr')))?.[1]), threshold, alert);
    }
    execFileSync(requireServer('promtool'), ['check', 'rules', save(stringify(spec))]);
  });
});
