/** Values that extend the pods of the instances, and what hook and test pods get of them. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parse } from 'yaml';
import type { Rendered } from '../support/helm/chart.ts';
import { at, config, container, list, render, renderedConfig } from '../support/helm/chart.ts';

const namesOf = (items: unknown): unknown[] => list(items).map((item) => at(item, 'name'));
const hookPods = (rendered: Rendered) => ['-check', '-test'].map((end) => rendered.one('Pod', end));

describe('values of the pods', { concurrency: 2 }, () => {
  it('give the check only the containers that write its missing files', async () => {
    const volumeMounts = [{ name: 'files', mountPath: '/files' }];
    const sidecars = ['password', 'list', 'claim'].map((name) => ({
      name,
      restartPolicy: 'Always',
      volumeMounts: [{ name, mountPath: `/${name}` }],
    }));
    const rendered = await render({
      values: {
        config: config({
          geoip: ['/files/asn.mmdb'],
          block: [{ file: '/list/a.txt' }, { file: '/claim/b.txt' }],
          redis: { url: 'redis://cache', keyPrefix: 'orders', passwordFile: '/password/redis' },
        }),
        extraVolumes: [
          ...['files', 'password', 'list'].map((name) => ({ name, emptyDir: {} })),
          { name: 'claim', persistentVolumeClaim: { claimName: 'lists' } },
        ],
        extraVolumeMounts: [...volumeMounts, ...sidecars.flatMap((each) => each.volumeMounts)],
        extraContainers: [{ name: 'agent', volumeMounts }],
        extraInitContainers: [{ name: 'download', volumeMounts }, ...sidecars, { name: 'wait' }],
      },
    });

    const instance = at(rendered.one('Deployment'), 'spec', 'template', 'spec');
    assert.deepEqual(namesOf(at(instance, 'containers')), ['sluice', 'agent']);
    assert.deepEqual(namesOf(at(instance, 'initContainers')), [
      'download',
      'password',
      'list',
      'claim',
      'wait',
    ]);

    const [check, test] = hookPods(rendered).map((pod) => at(pod, 'spec'));
    assert.deepEqual(namesOf(at(check, 'initContainers')), ['download', 'list']);
    assert.deepEqual(namesOf(at(check, 'containers')), ['check']);
    assert.ok(namesOf(at(check, 'containers', 0, 'volumeMounts')).includes('files'));
    assert.equal(at(test, 'initContainers'), undefined);
    assert.ok(!namesOf(at(test, 'containers')).includes('agent'));
  });

  it('change a setting of a probe, replace its handler, or remove it', async () => {
    const values = {
      readinessProbe: { periodSeconds: 2 },
      livenessProbe: { tcpSocket: { port: 'admin' } },
      startupProbe: null,
    };
    const sluice = container(await render({ values }));
    assert.equal(at(sluice, 'readinessProbe', 'periodSeconds'), 2);
    assert.equal(at(sluice, 'readinessProbe', 'httpGet', 'path'), '/readyz');
    assert.equal(at(sluice, 'livenessProbe', 'tcpSocket', 'port'), 'admin');
    assert.equal(at(sluice, 'livenessProbe', 'httpGet'), undefined);
    assert.equal(at(sluice, 'startupProbe'), undefined);
  });

  it('describe hook and test pods, which no service selects and no mesh extends', async () => {
    const hooks = {
      labels: { tier: 'hooks', 'app.kubernetes.io/component': 'gateway' },
      annotations: { owner: 'orders' },
      resources: { limits: { memory: '1Gi' } },
    };
    for (const pod of hookPods(await render({ values: { hooks } }))) {
      const { labels, annotations } = pod.metadata;
      assert.equal(at(labels, 'tier'), 'hooks');
      assert.notEqual(at(labels, 'app.kubernetes.io/component'), 'gateway');
      assert.equal(at(labels, 'sidecar.istio.io/inject'), 'false');
      assert.equal(at(annotations, 'owner'), 'orders');
      assert.equal(at(annotations, 'linkerd.io/inject'), 'disabled');
      assert.equal(at(pod, 'spec', 'containers', 0, 'resources', 'limits', 'memory'), '1Gi');
    }
  });

  it('add objects, in which templates are expanded', async () => {
    const extraObjects = [
      { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: '{{ .Release.Name }}-object' } },
      'apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {{ .Release.Name }}-string',
    ];
    const rendered = await render({ values: { extraObjects } });
    assert.ok(rendered.has('ConfigMap', 'rel-object'));
    assert.ok(rendered.has('ConfigMap', 'rel-string'));
  });

  it('pass admin tokens with their scopes, and keep them only in the Secret', async () => {
    const token = 'the-token-of-those-on-call';
    const adminTokens = { 'on-call': { token, may: ['block'] } };
    const rendered = await render({ values: { secrets: { adminTokens } } });
    assert.deepEqual(at(parse(renderedConfig(rendered)), 'admin', 'tokens'), {
      'on-call': { token: `\${SLUICE_ADMIN_TOKEN_ON_CALL}`, may: ['block'] },
    });
    assert.equal(at(rendered.one('Secret'), 'data', 'admin-token-on-call'), btoa(token));
    assert.ok(!JSON.stringify(rendered.manifests).includes(token));
  });

  it('limit the age of connections, unless the configuration says otherwise', async () => {
    const age = async (more: object): Promise<unknown> => {
      const rendered = await render({ values: { config: config(more) } });
      return at(parse(renderedConfig(rendered)), 'server', 'maxConnectionAge');
    };
    assert.equal(await age({}), '30s');
    assert.equal(await age({ server: { maxConnectionAge: 0 } }), 0);
  });
});
