/** The release workflow signs only what its build job has produced. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { parse } from 'yaml';

const WORKFLOW = new URL('../../../.github/workflows/release.yaml', import.meta.url);

interface Step {
  readonly name?: string;
  readonly uses?: string;
  readonly with?: { readonly name?: string; readonly 'push-to-registry'?: boolean };
}

describe('the release workflow', () => {
  const text = readFileSync(WORKFLOW, 'utf8');
  const { jobs } = parse(text);

  for (const job of ['publish', 'release']) {
    it(`downloads the artifact of each platform by name in the job ${job}`, () => {
      const steps: readonly Step[] = jobs[job].steps;
      const downloads = steps.filter((step) => step.uses?.startsWith('actions/download-artifact@'));
      const names = downloads.map((step) => step.with?.name);
      assert.deepEqual(names, jobs.build.strategy.matrix.runner);
    });
  }

  it('builds after the tests have ended, so that they cannot replace an artifact', () => {
    assert.deepEqual(jobs.build.needs, ['test', 'newest-node', 'upgrade']);
  });

  it('pushes the attestation of the image to the registry', () => {
    const steps: readonly Step[] = jobs.publish.steps;
    const signing = steps.find((step) => step.name === 'Sign the image');
    assert.equal(signing?.with?.['push-to-registry'], true);
  });

  it('publishes with an exact version of npm', () => {
    assert.match(text, /npx --yes npm@\d+\.\d+\.\d+ stage publish/);
  });
});
