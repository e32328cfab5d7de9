/**
 * Tests every `ci/*-values.yaml`: helm lints it, Kubernetes knows every field of the rendered
 * objects, and Sluice accepts the configuration.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { checkFile } from '../../src/cli/check/check.ts';
import type { Manifest, Rendered } from '../support/helm/chart.ts';
import {
  at,
  CHART,
  ciFiles,
  container,
  helm,
  render,
  renderedConfig,
} from '../support/helm/chart.ts';
import type { Certificates } from '../support/inputs/certificates.ts';
import { createCertificates, withFiles } from '../support/inputs/certificates.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { typeErrors, validate } from './kubernetes-types.ts';

const SHARINGS = [
  'local',
  'redis',
  'redis-cluster',
  'redis-sentinel',
  'mesh',
  'gossip',
  'leader',
  'random-leaders',
];

/**
 * The environment of a container: values of the chart's Secret, of the pod, and placeholders for
 * external ones.
 */
function environment(
  rendered: Rendered,
  podIp: string,
  from = container(rendered),
): Record<string, string> {
  const secret = rendered.has('Secret') ? at(rendered.one('Secret'), 'data') : {};
  const entries = (at(from, 'env') ?? []) as readonly Manifest[];
  return Object.fromEntries(
    entries.map((entry) => {
      const key = at(entry, 'valueFrom', 'secretKeyRef', 'key');
      const encoded = at(secret, String(key));
      if (at(entry, 'valueFrom', 'fieldRef', 'fieldPath') === 'status.podIP')
        return [String(entry['name']), podIp];
      if (key === undefined) return [String(entry['name']), String(at(entry, 'value'))];
      if (typeof encoded === 'string')
        return [String(entry['name']), Buffer.from(encoded, 'base64').toString()];
      assert.ok(!rendered.has('Secret'), `the chart's Secret lacks ${String(key)}`);
      return [String(entry['name']), 'from-a-secret-that-is-there-already'];
    }),
  );
}

describe('values for each sharing strategy', { concurrency: 2 }, () => {
  const files = ciFiles();
  const rendered = new Map<string, Rendered>();
  const dir = temporaryFolder('chart');
  let certificates: Certificates;
  before(async () => {
    certificates = await createCertificates();
    await Promise.all(
      [...files].map(async ([name, file]) => rendered.set(name, await render({ files: [file] }))),
    );
    rendered.set('default', await render({ chart: CHART }));
  });
  after(() => {
    certificates.remove();
  });

  it('exist', () =>
    assert.deepEqual(
      SHARINGS.filter((name) => !files.has(name)),
      [],
    ));

  it('pass helm lint --strict, as does the chart by itself', async () => {
    for (const file of [undefined, files.get('everything')]) {
      const { code, stdout, stderr } = await helm([
        'lint',
        '--strict',
        CHART,
        ...(file === undefined ? [] : ['-f', file]),
      ]);
      assert.equal(code, 0, `${file}: ${stdout}${stderr}`);
      assert.doesNotMatch(stdout, /\[(WARNING|ERROR)\]/);
    }
  });

  it('render objects that are valid in Kubernetes, with every field', async () => {
    // The packages have no types for the Gateway API. The cluster test applies the HTTPRoute.
    const all = [...rendered].flatMap(([name, { manifests }]) =>
      manifests.filter(({ kind }) => kind !== 'HTTPRoute').map((manifest) => ({ name, manifest })),
    );
    const deployment = rendered.get('mesh')?.one('Deployment') ?? assert.fail();
    // Two objects with an unknown field, at the top and nested, prove that the check detects them.
    const wrong = [{ ...deployment, replicsa: 3 }, structuredClone(deployment)];
    const inner = at(
      wrong[1],
      'spec',
      'template',
      'spec',
      'containers',
      0,
      'securityContext',
    ) as Record<string, boolean>;
    inner['readOnlyRootFileSystem'] = true;
    const errors = typeErrors([...all.map(({ manifest }) => manifest), ...wrong]);
    const named = all.flatMap(({ name, manifest: { kind, metadata } }, i) =>
      (errors[i] ?? []).map((error) => `${name}: ${kind} ${metadata.name}: ${error}`),
    );
    assert.deepEqual(named, []);
    assert.match(errors.at(-2)?.join() ?? '', /'"replicsa"' does not exist/);
    assert.match(errors.at(-1)?.join() ?? '', /'"readOnlyRootFileSystem"' does not exist/);
    for (const { name, manifest } of all) {
      await assert.doesNotReject(
        validate(manifest),
        `${name}: ${manifest.kind} ${manifest.metadata.name}`,
      );
    }
    await assert.rejects(validate({ ...deployment, spec: { selector: 3 } }));
  });

  it('render objects with unique, short names in the namespace of the release', () => {
    for (const [name, { manifests }] of rendered) {
      const ids = manifests.map(({ kind, metadata }) => `${kind}/${metadata.name}`);
      assert.equal(new Set(ids).size, ids.length, name);
      for (const { metadata } of manifests) {
        assert.ok(metadata.name.length <= 63, metadata.name);
        assert.match(String(metadata['namespace']), /^(shop|monitoring)$/);
      }
    }
  });

  for (const name of files.keys()) {
    it(`${name}: sluice check accepts the configuration`, () => {
      const each = rendered.get(name) ?? assert.fail();
      const file = join(dir, `${name}.yaml`);
      writeFileSync(file, withFiles(renderedConfig(each), certificates));
      const beforeUpgrade = at(each.one('Pod', '-check'), 'spec', 'containers', 0);
      for (const pod of [container(each), beforeUpgrade]) {
        const env = environment(each, name === 'gossip' ? 'fd00::1' : '10.1.2.3', pod);
        const { lines, exitCode } = checkFile(file, env);
        assert.equal(exitCode, 0, lines.join('\n'));
      }
    });
  }

  it('use every variable that they set, and set every one that they use', () => {
    for (const name of files.keys()) {
      const each = rendered.get(name) ?? assert.fail();
      const used = new Set(
        [...renderedConfig(each).matchAll(/\$\{(\w+)\}/g)].map(([, variable = '']) => variable),
      );
      const set = Object.keys(environment(each, '10.1.2.3')).filter((variable) =>
        variable.startsWith('SLUICE_'),
      );
      assert.deepEqual(set.toSorted(), [...used].toSorted(), name);
    }
  });
});
