/** Where the hook pods can run, and which selectors match their labels. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Rendered } from '../support/helm/chart.ts';
import { at, config, list, render } from '../support/helm/chart.ts';

const NAME = 'app.kubernetes.io/name';
const REQUIRED = 'requiredDuringSchedulingIgnoredDuringExecution';

/** Returns the pods and pod templates of a release by their component. */
function podsOf(rendered: Rendered) {
  return {
    gateway: at(rendered.one('Deployment'), 'spec', 'template'),
    check: rendered.one('Pod', '-check'),
    test: rendered.one('Pod', '-test'),
  };
}

/** Returns the components whose pods have all labels in the selector's `matchLabels`. */
function select(rendered: Rendered, selector: unknown): string[] {
  const labels = Object.entries(at(selector, 'matchLabels') as object);
  const isSelected = (pod: unknown): boolean =>
    labels.every(([name, value]) => at(pod, 'metadata', 'labels', name) === value);

  return Object.entries(podsOf(rendered))
    .filter(([, pod]) => isSelected(pod))
    .map(([component]) => component);
}

describe('the hook pods', { concurrency: 2 }, () => {
  it('get the node affinity, but not the rules about other pods', async () => {
    const architecture = { key: 'kubernetes.io/arch', operator: 'In', values: ['amd64'] };
    const nodeAffinity = {
      [REQUIRED]: { nodeSelectorTerms: [{ matchExpressions: [architecture] }] },
    };
    const labelSelector = { matchLabels: { [NAME]: 'sluice' } };
    const affinity = {
      nodeAffinity,
      podAffinity: { [REQUIRED]: [{ topologyKey: 'topology.kubernetes.io/zone', labelSelector }] },
      podAntiAffinity: { [REQUIRED]: [{ topologyKey: 'kubernetes.io/hostname', labelSelector }] },
    };

    const { gateway, check, test } = podsOf(await render({ values: { affinity } }));

    assert.deepEqual(at(gateway, 'spec', 'affinity'), affinity);
    assert.deepEqual(at(check, 'spec', 'affinity'), { nodeAffinity });
    assert.deepEqual(at(test, 'spec', 'affinity'), { nodeAffinity });
  });

  for (const [situation, values] of Object.entries({
    'by default': {},
    'with a name of 63 characters': { nameOverride: 'x'.repeat(63) },
    'with a name among the additional labels': {
      commonLabels: { [NAME]: 'sluice' },
      hooks: { labels: { [NAME]: 'sluice' } },
    },
  })) {
    it(`have their own name, which the network policy admits, ${situation}`, async () => {
      const networkPolicy = { enabled: true, adminFrom: [] };
      const rendered = await render({ values: { ...values, networkPolicy, config: config() } });
      const { gateway, test } = podsOf(rendered);

      // The anti-affinity of an instance also keeps the pods that it selects off its node.
      const matchLabels = { [NAME]: at(gateway, 'metadata', 'labels', NAME) };
      assert.deepEqual(select(rendered, { matchLabels }), ['gateway']);
      assert.match(String(at(test, 'metadata', 'labels', NAME)), /^[a-z-]{1,63}$/);

      const policy = at(rendered.one('NetworkPolicy'), 'spec');
      const rules = list(at(policy, 'ingress'));
      const admin = rules.find((rule) => at(rule, 'ports', 0, 'port') === 'admin');
      assert.deepEqual(select(rendered, at(policy, 'podSelector')), ['gateway']);
      assert.deepEqual(select(rendered, at(admin, 'from', 0, 'podSelector')), ['test']);
    });
  }
});
