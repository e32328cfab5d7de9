/** Files that import each other can only be understood together, even if they only share types. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { sourceImports } from '../support/source-imports.ts';

/** Returns a description of each cycle that a depth-first search of the imports finds. */
function findCycles(): string[] {
  const imports = sourceImports().filter(({ isFile }) => isFile);
  const cycles: string[] = [];
  const visited = new Set<string>();

  function visit(file: string, path: readonly string[]): void {
    if (path.includes(file)) cycles.push([...path.slice(path.indexOf(file)), file].join(' → '));
    if (visited.has(file)) return;

    visited.add(file);
    for (const found of imports) {
      if (found.file === file) visit(found.target, [...path, file]);
    }
  }

  for (const { file } of imports) visit(file, []);
  return cycles;
}

it('the files of src/ do not import each other in a cycle, not even for types', () => {
  assert.deepEqual(findCycles(), []);
});
