/** Checks that package-lock.json describes a complete installation. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import lock from '../../package-lock.json' with { type: 'json' };

interface Lockfile {
  readonly packages: Readonly<
    Record<string, { readonly optionalDependencies?: Readonly<Record<string, string>> }>
  >;
}

describe('package-lock.json', () => {
  // npm omits a platform's package from the lock file if the registry does not have it. `npm ci`
  // then fails on that platform.
  it('contains the optional dependencies of all platforms', () => {
    const { packages } = lock as Lockfile;
    const missing = Object.entries(packages).flatMap(([at, { optionalDependencies = {} }]) =>
      Object.keys(optionalDependencies).filter((name) => !isInstalledFor(packages, at, name)),
    );
    assert.deepEqual(missing, []);
  });

  it('has one version of Node.js for all platforms', () => {
    const versions = Object.values(lock.packages['tools/node'].optionalDependencies);
    assert.equal(new Set(versions).size, 1, versions.join(', '));
  });
});

/**
 * Whether the package in folder `at` can import `name`: from its own node_modules or those of a
 * parent folder.
 */
function isInstalledFor(packages: Lockfile['packages'], at: string, name: string): boolean {
  for (
    let folder = at;
    ;
    folder = folder.slice(0, Math.max(0, folder.lastIndexOf('/node_modules/')))
  ) {
    const prefix = folder === '' ? '' : `${folder}/`;
    if (Object.hasOwn(packages, `${prefix}node_modules/${name}`)) return true;
    if (folder === '') return false;
  }
}
