/** What can be checked in the Dockerfile without building an image. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { it } from 'node:test';

it('the Dockerfile uses by default the images that Dependabot updates', () => {
  const text = readFileSync(new URL('../../Dockerfile', import.meta.url), 'utf8');
  const imagesOf = (line: RegExp) => Array.from(text.matchAll(line), ([, image]) => image);

  const watched = imagesOf(/^FROM (\S+) AS watched-/gm);
  assert.notDeepEqual(watched, []);
  assert.deepEqual(imagesOf(/^ARG \w+_IMAGE=(\S+)/gm), watched);
});
