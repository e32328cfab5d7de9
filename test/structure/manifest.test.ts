/** Audits and `npm ci --omit=dev` rely on package.json to list what Sluice needs at run time. */
import assert from 'node:assert/strict';
import { isBuiltin } from 'node:module';
import { describe, it } from 'node:test';
import manifest from '../../package.json' with { type: 'json' };
import { sourceImports } from '../support/inputs/source-imports.ts';

/** Returns the package of a module, such as `@scope/name` for `@scope/name/file.js`. */
function packageOf(moduleName: string): string {
  const segments = moduleName.startsWith('@') ? 2 : 1;
  return moduleName.split('/', segments).join('/');
}

describe('package.json', () => {
  it('lists as dependencies exactly the packages that src/ imports', () => {
    const modules = sourceImports().filter(({ target, isFile }) => !isFile && !isBuiltin(target));
    const imported = new Set(modules.map(({ target }) => packageOf(target)));
    assert.deepEqual(Object.keys(manifest.dependencies).sort(), [...imported].sort());
  });

  it('allows only one version of ioredis, because applications install it unbundled', () => {
    assert.match(manifest.dependencies.ioredis, /^\d+\.\d+\.\d+$/);
  });

  it('is private, because the published package has a manifest of its own', () => {
    assert.equal(manifest.private, true);
  });
});
