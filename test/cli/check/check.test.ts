/** `sluice check`: its output and exit code for valid and invalid files. */
import assert from 'node:assert/strict';
import { copyFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it, test } from 'node:test';
import { checkFile } from '../../../src/cli/check/check.ts';
import { FIXTURE_ENV } from '../../support/inputs/config-fixtures.ts';
import { runSluice } from '../../support/instances/gateway-process.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';

test('a valid file gets one line and exit code 0', () => {
  assert.deepEqual(checkFile('config/sluice.yaml', FIXTURE_ENV), {
    lines: ['config/sluice.yaml: ok, 1 route, 1 limit, 1 upstream'],
    exitCode: 0,
  });
});

test('a file with warnings is valid, and its warnings are shown', () => {
  const file = 'test/config/warnings/blocked-all.yaml';
  const { lines, exitCode } = checkFile(file, FIXTURE_ENV);
  assert.equal(exitCode, 0);
  assert.match(
    lines[0] ?? '',
    /^test\/config\/warnings\/blocked-all\.yaml:3:9: warning: 0\.0\.0\.0\/0 blocks all clients/,
  );
  assert.equal(lines[2], `${file}: ok, 1 route, 0 limits, 1 upstream, 2 warnings`);
});

test('an invalid file gets a line for each error, their number, and exit code 1', () => {
  const file = 'test/config/invalid/bad-cidr.yaml';
  const { lines, exitCode } = checkFile(file, FIXTURE_ENV);
  assert.equal(exitCode, 1);
  assert.equal(lines.length, 4);
  assert.match(lines[0] ?? '', /^test\/config\/invalid\/bad-cidr\.yaml:4:30: .* \(.*\)$/);
  assert.equal(lines[3], `${file}: 3 errors`);
});

test('a missing file is an error', () => {
  assert.deepEqual(checkFile('no/such.yaml', {}), {
    lines: ['no/such.yaml: cannot be read: the file does not exist', 'no/such.yaml: 1 error'],
    exitCode: 1,
  });
});

test('values of the chart get one error, with the command that checks them', () => {
  for (const file of ['helm/sluice/values.yaml', 'helm/sluice/ci/recommended-values.yaml']) {
    const { lines, exitCode } = checkFile(file, {});
    assert.deepEqual([lines.length, exitCode], [1, 1], file);
    assert.ok(lines[0]?.includes(`helm template sluice helm/sluice -f ${file}`), file);
  }
});

test('a mistyped configuration is not taken for values of the chart', () => {
  const directory = temporaryFolder('check');
  const file = join(directory, 'values.yaml');
  for (const text of [
    'routes: [{ respond: {} }]\nconfig: { a: 1 }\nreplicaCount: 3',
    'rotues: []\nredis: { enabled: true }\nmetrics: {}',
    'config: ./limits',
  ]) {
    writeFileSync(file, text);
    assert.match(checkFile(file, {}).lines.join('\n'), /unknown key/, text);
  }
});

describe('sluice check', () => {
  it('prints one line for a file without errors', async () => {
    const file = 'config/examples/api-keys.yaml';
    const env = {
      SLUICE_ADMIN_TOKEN: 'a-token-long-enough',
      SLUICE_REDIS_URL: 'redis://127.0.0.1:1',
    };
    const stdout = `${file}: ok, 1 route, 2 limits, 1 upstream\n`;
    assert.deepEqual(await runSluice(['check', file], { env }), { code: 0, stdout, stderr: '' });
  });

  it('reads sluice.yaml in the working directory, and fails if there is none', async () => {
    const cwd = temporaryFolder('check');

    const missing = await runSluice(['check'], { cwd });
    assert.equal(missing.code, 1);
    assert.match(missing.stderr, /^sluice: sluice\.yaml does not exist in the working directory/);

    copyFileSync('config/sluice.yaml', join(cwd, 'sluice.yaml'));
    const found = await runSluice(['check', '--strict'], { cwd });
    assert.equal(found.code, 0);
    assert.match(found.stdout, /^sluice\.yaml: ok/);
  });

  it('fails on warnings with --strict', async () => {
    const file = 'test/config/warnings/blocked-all.yaml';
    const { code, stdout, stderr } = await runSluice(['check', '--strict', '--config', file]);
    assert.deepEqual([code, stdout], [1, '']);
    assert.match(stderr, /:3:9: warning: .*: 2 warnings, which --strict does not allow\n$/s);
  });

  it('prints errors to stderr and exits with 1', async () => {
    const { code, stdout, stderr } = await runSluice([
      'check',
      'test/config/invalid/bad-rate.yaml',
    ]);
    assert.deepEqual([code, stdout], [1, '']);
    assert.match(stderr, /^(test\/config\/invalid\/bad-rate\.yaml):11:19: [^\n]*\n\1: 1 error\n$/);
  });
});
