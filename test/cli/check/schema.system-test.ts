/** `sluice schema`: the JSON Schema that it prints. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { Ajv } from 'ajv';
import { parse } from 'yaml';
import { runSluice } from '../../support/instances/gateway-process.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

const ROOT = fileURLToPath(new URL('../../..', import.meta.url));

/** Runs `sluice ARGS` with its output redirected by `plumbing`, as in a shell. */
function inShell(
  args: string,
  plumbing: string,
): { status: number | null; stderr: string; stdout: string } {
  const script = `set -o pipefail; "$NODE" src/main.ts ${args} ${plumbing}`;
  return spawnSync('bash', ['-c', script], {
    cwd: ROOT,
    env: { ...process.env, NODE: process.execPath, NODE_OPTIONS: '' },
    encoding: 'utf8',
    timeout: PATIENCE_MS,
  });
}

describe('sluice schema', () => {
  it('prints a JSON Schema that accepts the examples and rejects a misspelled key', async () => {
    const { code, stdout, stderr } = await runSluice(['schema']);
    assert.deepEqual([code, stderr], [0, '']);
    const validate = new Ajv({ strict: false, allErrors: true }).compile(
      JSON.parse(stdout) as object,
    );
    for (const file of [
      'config/examples/api-keys.yaml',
      'config/sluice.yaml',
      'config/examples/several-rates.yaml',
    ]) {
      const value: unknown = parse(readFileSync(`${ROOT}/${file}`, 'utf8'));
      assert.ok(validate(value), `${file}: ${JSON.stringify(validate.errors)}`);
    }
    assert.equal(validate({ upstrems: {} }), false);
  });

  it('ignores a reader that closes the pipe early', () => {
    const { status, stderr } = inShell('schema', '| head -c 1');
    assert.deepEqual([status, stderr], [0, '']);
  });

  it('reports that its output cannot be written', () => {
    const { status, stderr } = inShell('schema', '> /dev/full');
    assert.equal(status, 2);
    assert.match(stderr, /^sluice: cannot write to standard output: [^\n]*no space left[^\n]*\n$/);
  });
});
