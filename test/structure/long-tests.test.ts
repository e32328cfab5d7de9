/** The nightly run has all long tests. It starts in a container without servers. */
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { it } from 'node:test';
import { parse } from 'yaml';
import manifest from '../../package.json' with { type: 'json' };
import { serversFor } from '../support/servers.ts';

const PREFIX = 'test:long:';
const PARTS = Object.entries(manifest.scripts).filter(([name]) => name.startsWith(PREFIX));

/** Returns the files that match the quoted patterns of a script. */
function filesOf(script: string): string[] {
  return globSync(Array.from(script.matchAll(/'(.+?)'/g), ([, pattern = '']) => pattern));
}

it('npm run test:long installs the programs with which its tests partition networks', () => {
  assert.match(manifest.scripts['pretest:at-full-size'], /prepare\.ts --long$/);
  for (const name of ['ip', 'nft'] as const) assert.ok(serversFor('long').includes(name), name);
});

it('each file of npm run test:long belongs to exactly one of its parts', () => {
  const all = filesOf(manifest.scripts['test:long']);
  const ofParts = PARTS.flatMap(([, script]) => filesOf(script));

  assert.ok(all.some((file) => file.endsWith('.long-test.ts')));
  assert.deepEqual(ofParts.sort(), all.sort());
});

it('the nightly workflow runs each part', () => {
  const { jobs } = parse(readFileSync('.github/workflows/nightly.yaml', 'utf8'));
  const names = PARTS.map(([name]) => name.slice(PREFIX.length));

  assert.deepEqual(jobs.long.strategy.matrix.part, names);
});
