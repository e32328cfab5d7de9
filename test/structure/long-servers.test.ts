/** The nightly run starts in a container without servers, and fails if a test lacks one. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import manifest from '../../package.json' with { type: 'json' };
import { serversFor } from '../support/servers.ts';

it('npm run test:long installs the programs with which its tests partition networks', () => {
  assert.match(manifest.scripts['pretest:long'], /prepare\.ts --long$/);
  for (const name of ['ip', 'nft'] as const) assert.ok(serversFor('long').includes(name), name);
});
