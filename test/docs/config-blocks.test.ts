/**
 * Loads every YAML block of the documentation. The word after `yaml` states its kind:
 *
 * - none: a complete configuration, which must load without warnings
 * - `partial`: some top-level keys; the test adds the required ones
 * - `values`: values of the Helm chart, see test/helm
 * - `values partial`: values to merge into the first values.yaml of the Kubernetes guide
 * - `other`: configuration of other software
 */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { formatConfigError } from '../../src/config/config-errors.ts';
import { dataDefaultsOf } from '../../src/config/data-defaults.ts';
import { loadConfig } from '../../src/config/load-config.ts';
import type { Block } from '../support/docs/markdown.ts';
import { allPages, ROOT } from '../support/docs/markdown.ts';
import { completed } from '../support/docs/partial-config.ts';
import type { Certificates } from '../support/inputs/certificates.ts';
import { createCertificates, withFiles } from '../support/inputs/certificates.ts';
import { COUNTRIES } from '../support/inputs/mmdb.ts';

const ENV = {
  OPENAI_API_KEY: 'sk-provider',
  PARTNER_KEY: '9f2c4e7a1b8d3f6052e9c7a4b1d8f3e6a0c5b2d7e4f19a83',
  REDIS_PASSWORD: 's3cret',
  SLUICE_ADMIN_TOKEN: 'a-token-long-enough',
  SLUICE_FORWARD_AUTH_TOKEN: 'another-token',
  SLUICE_PEER_SECRET: 'a secret of sixteen letters',
  SLUICE_REDIS_URL: 'redis://127.0.0.1:6379',
};

/** Samples of the lists of IP addresses that the documentation names. */
const ADDRESSES = join(ROOT, 'test/docs/addresses');

let files: Certificates;
before(async () => {
  files = await createCertificates();
});
after(() => files.remove());

function errorsOf(block: Block, name: string): readonly string[] {
  const complete = block.info === 'yaml partial' ? completed(block.text) : block.text;
  const text = withFiles(complete, files)
    .replace('country.mmdb', COUNTRIES)
    .replaceAll(/\{ file: ([\w-]+\.txt) \}/g, `{ file: ${ADDRESSES}/$1 }`);
  const result = loadConfig(text, name, ENV, { dataDefaults: dataDefaultsOf(ENV, name) });
  if ('errors' in result) return result.errors.map(formatConfigError);
  if (block.info === 'yaml') return result.warnings.map(formatConfigError);

  // The added keys can cause other warnings.
  return result.warnings.filter(({ code }) => code === 'forgotten-quota').map(formatConfigError);
}

describe('YAML in the documentation', () => {
  const blocks = allPages().flatMap((page) =>
    page.blocks.map((block) => ({ page: page.path, block })),
  );
  const yaml = blocks.filter(({ block }) => /^ya?ml/.test(block.info));

  it('has a known kind', () => {
    const kinds = ['yaml', 'yaml partial', 'yaml values', 'yaml values partial', 'yaml other'];
    const strange = yaml.filter(({ block }) => !kinds.includes(block.info));
    assert.deepEqual(
      strange.map(({ page, block }) => `${page}:${block.line}: ${block.info}`),
      [],
    );
    assert.ok(yaml.some(({ block }) => block.info === 'yaml'));
  });

  for (const { page, block } of yaml) {
    if (block.info === 'yaml other' || block.info.startsWith('yaml values')) continue;
    it(`${page}:${block.line} loads`, () => {
      assert.deepEqual(errorsOf(block, page), []);
    });
  }

  it('has no warning in the example that opens the rules', () => {
    const found = yaml.find(({ page }) => page === 'docs/reference/rules.md');
    assert.ok(found);
    const block = { ...found.block, info: 'yaml', text: completed(found.block.text) };
    assert.deepEqual(errorsOf(block, found.page), []);
  });

  it('fails the test if it is invalid', () => {
    const block = {
      info: 'yaml partial',
      text: 'limits: { a: { key: ip, raet: 1/1s } }\n',
      line: 1,
    };
    assert.match(errorsOf(block, 'x')[0] ?? '', /unknown key "raet"/);
  });
});
