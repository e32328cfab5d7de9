/**
 * The chart in the documentation: its values render and are valid configurations, it accepts the
 * routes and limits of every page, and its commands exist in helm.
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { parse } from 'yaml';
import { formatConfigError } from '../../src/config/config-errors.ts';
import { loadConfig } from '../../src/config/load-config.ts';
import { mergeValues, VALUES } from '../support/docs/main-path.ts';
import { allPages } from '../support/docs/markdown.ts';
import { completed } from '../support/docs/partial-config.ts';
import { ciFiles, helm, render, renderedConfig } from '../support/helm/chart.ts';
import type { Certificates } from '../support/inputs/certificates.ts';
import { createCertificates, withFiles } from '../support/inputs/certificates.ts';

const ENV = {
  SLUICE_ADMIN_TOKEN: 'a-token-long-enough',
  SLUICE_PEER_SECRET: 'a-secret-that-is-long-enough',
  SLUICE_POD_IP: '10.1.2.3',
  SLUICE_REDIS_PASSWORD: 'x',
  SLUICE_REDIS_URL: 'redis://redis:6379',
  SLUICE_SENTINEL_PASSWORD: 'x',
};

const blocks = allPages().flatMap((page) =>
  page.blocks.map((block) => ({ page: page.path, ...block })),
);

describe('values in the documentation', { concurrency: 2 }, () => {
  const values = blocks.filter(({ info }) => info.startsWith('yaml values'));
  let files: Certificates;
  before(async () => {
    files = await createCertificates();
  });
  after(() => files.remove());

  it('exist', () => assert.ok(values.length > 0));
  for (const { page, line, info, text } of values) {
    it(`${page}:${line} render a valid configuration`, async () => {
      const base = info === 'yaml values partial' ? VALUES.installed : {};
      const rendered = await render({ values: mergeValues(base, parse(text)) });
      const result = loadConfig(withFiles(renderedConfig(rendered), files), `${page}:${line}`, ENV);
      assert.deepEqual('errors' in result ? result.errors.map(formatConfigError) : [], []);
    });
  }
});

describe('routes and limits in the documentation', { concurrency: 2 }, () => {
  const examples = blocks
    .filter(({ info }) => info === 'yaml' || info === 'yaml partial')
    .filter(({ text }) => /^(routes|limits):/m.test(text));

  it('exist', () => assert.ok(examples.length > 0));
  for (const { page, line, text } of examples) {
    it(`${page}:${line} reach the pods unchanged`, async () => {
      // In a flow mapping, the braces of a variable are not valid YAML.
      const complete = completed(text).replaceAll(/\$\{\w+\}/g, 'a-variable');
      const { upstreams, routes, limits } = parse(complete);
      const config = { upstreams, routes, limits };
      const rendered = await render({ values: { config, persistence: { enabled: false } } });

      const inPods = parse(renderedConfig(rendered));
      assert.deepEqual(inPods.routes, routes);
      assert.deepEqual(inPods.limits, limits);
    });
  }
});

describe('helm commands in the documentation', { concurrency: 2 }, () => {
  const commands = blocks
    .filter(({ info }) => info === 'sh')
    .flatMap(({ page, line, text }) =>
      text
        .split('\n')
        .filter((each) => /^helm (install|upgrade) /.test(each))
        .map((each) => ({ where: `${page}:${line}`, words: each.split(/\s+/) })),
    );
  it('exist', () => assert.ok(commands.length > 0));
  for (const { where, words } of commands) {
    it(`${where}: ${words.join(' ')}`, async () => {
      assert.ok(words.includes(words[1] === 'upgrade' ? '--rollback-on-failure' : '--wait'));
      const file = ciFiles().get('redis') ?? '';
      const args = words.slice(2).map((word) => (word === 'values.yaml' ? file : word));
      const { code, stderr } = await helm(['template', ...args]);
      assert.equal(code, 0, stderr);
    });
  }
});
