/** What users of other charts expect: names, subcharts, other autoscalers, and dual stack. */
import assert from 'node:assert/strict';
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { parse, stringify } from 'yaml';
import { at, CHART, helm, quickChart, render, renderedConfig } from '../support/helm/chart.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';

describe('the chart', { concurrency: 2 }, () => {
  it('works as a subchart with conditions and aliases', async () => {
    const chart = temporaryFolder('parent');
    const on = { enabled: true, metrics: { serviceMonitor: { enabled: true } } };
    const values = {
      publicApi: on,
      internal_v2: on,
      partner: { ...on, replicaCount: null },
      spare: { enabled: false },
    };
    const dependencies = Object.keys(values).map((alias) => ({
      name: 'sluice',
      version: '*',
      alias,
      condition: `${alias}.enabled`,
    }));
    const parent = { apiVersion: 'v2', name: 'shop', version: '1.0.0', dependencies };
    writeFileSync(join(chart, 'Chart.yaml'), stringify(parent));
    cpSync(quickChart(), join(chart, 'charts/sluice'), { recursive: true });

    const rendered = await render({ chart, values });
    assert.ok(!rendered.has('Deployment', 'spare'));
    assert.equal(at(rendered.one('Deployment', 'partner'), 'spec', 'replicas'), undefined);
    // Without jobLabel, a job has the name of its service.
    for (const alias of ['publicapi', 'internal-v2', 'partner']) {
      assert.equal(at(rendered.one('ServiceMonitor', alias), 'spec', 'jobLabel'), undefined);
      assert.ok(rendered.has('Service', `${alias}-admin`));
    }
  });

  for (const [values, name] of [
    [{}, 'sluice'],
    [{ nameOverride: 'edge' }, 'edge'],
  ] as const) {
    it(`names and selects its pods as ${name} with ${JSON.stringify(values)}`, async () => {
      const deployment = (await render({ values })).one('Deployment');
      assert.equal(deployment.metadata.name, `rel-${name}`);
      assert.deepEqual(at(deployment, 'spec', 'selector', 'matchLabels'), {
        'app.kubernetes.io/name': name,
        'app.kubernetes.io/instance': 'rel',
        'app.kubernetes.io/component': 'gateway',
      });
    });
  }

  for (const { serviceAccount, used, created } of [
    { serviceAccount: {}, used: 'rel-sluice', created: ['rel-sluice'] },
    // Null removes a value, which is also how `--reuse-values` presents one that is new.
    { serviceAccount: { create: null, name: null }, used: 'rel-sluice', created: ['rel-sluice'] },
    { serviceAccount: { name: 'edge' }, used: 'edge', created: ['edge'] },
    { serviceAccount: { create: false, name: 'theirs' }, used: 'theirs', created: [] },
    { serviceAccount: { create: false }, used: 'default', created: [] },
  ]) {
    it(`uses the service account ${used} with ${JSON.stringify(serviceAccount)}`, async () => {
      // The check needs the account only for an init container that writes files.
      const volumeMounts = [{ name: 'files', mountPath: '/files' }];
      const values = {
        serviceAccount,
        extraVolumes: [{ name: 'files', emptyDir: {} }],
        extraVolumeMounts: volumeMounts,
        extraInitContainers: [{ name: 'download', volumeMounts }],
      };
      const rendered = await render({ values });

      const accounts = rendered.manifests.filter(({ kind }) => kind === 'ServiceAccount');
      assert.deepEqual(
        accounts.map(({ metadata }) => metadata.name),
        created,
      );
      for (const pod of [
        at(rendered.one('Deployment'), 'spec', 'template'),
        rendered.one('Pod', '-check'),
      ]) {
        assert.equal(at(pod, 'spec', 'serviceAccountName'), used);
        assert.equal(at(pod, 'spec', 'automountServiceAccountToken'), false);
      }
    });
  }

  for (const replicaCount of [null, 0]) {
    it(`does not guess the number of instances with replicaCount: ${replicaCount}`, async () => {
      const rendered = await render({ values: { replicaCount, redis: { enabled: true } } });
      const replicas = at(rendered.one('Deployment', '-sluice'), 'spec', 'replicas');
      assert.equal(replicas, replicaCount ?? undefined);
      assert.equal(at(parse(renderedConfig(rendered)), 'redis', 'instances'), undefined);
    });
  }

  it('asks for the number of instances only if it is unknown', async () => {
    const file = join(CHART, 'ci/redis-values.yaml');
    const notes = async (values: string): Promise<string> => {
      const run = await helm([
        'install',
        'rel',
        quickChart(),
        '--dry-run=client',
        '-f',
        file,
        '--set',
        values,
      ]);
      assert.equal(run.code, 0, run.stderr);
      return run.stdout;
    };
    const request = /set config\.redis\.instances/;
    assert.match(await notes('replicaCount=null'), request);
    assert.doesNotMatch(await notes('replicaCount=null,config.redis.instances=5'), request);
  });

  for (const { service, policy } of [
    { service: { type: 'LoadBalancer' }, policy: 'Local' },
    { service: { type: 'LoadBalancer', externalTrafficPolicy: 'Cluster' }, policy: 'Cluster' },
    { service: { type: 'NodePort' }, policy: undefined },
    { service: {}, policy: undefined },
  ]) {
    it(`has the traffic policy ${policy} with ${JSON.stringify(service)}`, async () => {
      const rendered = await render({ values: { service } });
      assert.equal(at(rendered.one('Service', '-sluice'), 'spec', 'externalTrafficPolicy'), policy);
    });
  }

  it('sets the IP family policy of the service for clients', async () => {
    const service = { ipFamilyPolicy: 'PreferDualStack' };
    const rendered = await render({ values: { service } });
    assert.equal(at(parse(renderedConfig(rendered)), 'listen'), '[::]:8080');
    assert.equal(
      at(rendered.one('Service', '-sluice'), 'spec', 'ipFamilyPolicy'),
      'PreferDualStack',
    );
  });
});
