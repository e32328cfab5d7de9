/** A name that src/ exports has one meaning, so that a search for it finds one declaration. */
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { join, posix, sep } from 'node:path';
import { it } from 'node:test';

const SRC = join(import.meta.dirname, '../../src');

/** Envoy chooses the names of its protocol, and the library's users see only its public names. */
const OWN_NAMESPACES = /\/generated\/|^library\/(types\/|index\.ts)/;

const DECLARATION =
  /^export (?:abstract |async )?(?:class|const|function\*?|interface|let|type) (\w+)/gm;

it('each exported name is declared in only one file', () => {
  const filesByName = new Map<string, Set<string>>();
  for (const path of globSync('**/*.ts', { cwd: SRC })) {
    const file = path.replaceAll(sep, posix.sep);
    if (OWN_NAMESPACES.test(file)) continue;

    for (const [, name = ''] of readFileSync(join(SRC, path), 'utf8').matchAll(DECLARATION)) {
      filesByName.set(name, (filesByName.get(name) ?? new Set<string>()).add(file));
    }
  }

  assert.ok(filesByName.has('Gateway'), 'the pattern finds no declarations');
  const repeated = [...filesByName].filter(([, files]) => files.size > 1);
  const messages = repeated.map(([name, files]) => `${name} is in ${[...files].join(' and ')}`);
  assert.deepEqual(messages, []);
});
