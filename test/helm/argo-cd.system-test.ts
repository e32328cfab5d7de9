/** The annotations by which Argo CD orders a sync. These tests do not run Argo CD itself. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { at, config, container, render } from '../support/helm/chart.ts';

const annotation = (manifest: unknown, name: string): unknown =>
  at(manifest, 'metadata', 'annotations', `argocd.argoproj.io/${name}`);

/** Returns the phases of the check's ConfigMap and pod. */
async function phasesOfCheck(values: object): Promise<readonly unknown[]> {
  const rendered = await render({ values: { config: config(), ...values } });
  return ['ConfigMap', 'Pod'].map((kind) => annotation(rendered.one(kind, '-check'), 'hook'));
}

const reference = { name: 'other', key: 'value' };
const volumeMounts = [{ name: 'files', mountPath: '/files' }];

/** Values with which the check's pod needs an object that the same sync may create. */
const NEEDS: Readonly<Record<string, object>> = {
  'a certificate': { tls: { secretName: 'other' } },
  'a pull secret': { imagePullSecrets: [{ name: 'other' }] },
  'a priority class': { priorityClassName: 'other' },
  'a variable from a Secret': { extraEnv: [{ name: 'A', valueFrom: { secretKeyRef: reference } }] },
  'a variable from a ConfigMap': {
    extraEnv: [{ name: 'A', valueFrom: { configMapKeyRef: reference } }],
  },
  'all variables of a Secret': { extraEnvFrom: [{ secretRef: { name: 'other' } }] },
  'a volume': { extraVolumes: [{ name: 'files', configMap: { name: 'other' } }] },
  'the service account': {
    extraVolumes: [{ name: 'files', emptyDir: {} }],
    extraVolumeMounts: volumeMounts,
    extraInitContainers: [{ name: 'download', volumeMounts }],
  },
};

describe('a sync of Argo CD', { concurrency: 2 }, () => {
  it('starts with the check, which needs only its own ConfigMap', async () => {
    const values = {
      secrets: { existingSecret: 'gateway', keys: { redisPassword: 'redis-password' } },
      redis: { enabled: true },
      persistence: { enabled: true },
      networkPolicy: { enabled: true },
      extraInitContainers: [{ name: 'wait' }],
      extraEnv: [
        { name: 'REGION', value: 'eu' },
        { name: 'NODE', valueFrom: { fieldRef: { fieldPath: 'spec.nodeName' } } },
      ],
    };
    assert.deepEqual(await phasesOfCheck(values), ['PreSync', 'PreSync']);

    const rendered = await render({ values });
    const spec = at(rendered.one('Pod', '-check'), 'spec');
    const { name } = rendered.one('ConfigMap', '-check').metadata;
    assert.deepEqual(at(spec, 'volumes'), [{ name: 'config', configMap: { name } }]);
    assert.equal(at(spec, 'serviceAccountName'), undefined);
    assert.match(JSON.stringify(container(rendered)), /secretKeyRef/);
    assert.doesNotMatch(JSON.stringify(spec), /secretKeyRef/);
  });

  for (const [need, values] of Object.entries(NEEDS)) {
    it(`ends with a check that needs ${need}`, async () => {
      assert.deepEqual(await phasesOfCheck(values), ['PostSync', 'PostSync']);
    });
  }

  it('prunes the configuration of the old pods only after the rollout', async () => {
    const rendered = await render({ values: { config: config() } });
    const volume = at(rendered.one('Deployment'), 'spec', 'template', 'spec', 'volumes', 0);
    const mounted = rendered.one('ConfigMap', String(at(volume, 'configMap', 'name')));
    assert.equal(annotation(mounted, 'sync-options'), 'PruneLast=true');
  });
});
