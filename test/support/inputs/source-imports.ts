/** Lists the imports of source files, without loading them. */
import { globSync, readFileSync } from 'node:fs';
import { join, posix, sep } from 'node:path';

const SRC = join(import.meta.dirname, '../../../src');

/** Matches the name of a module in a declaration, or in a call of `import` or `require`. */
const MODULE_NAME =
  /(?:^(?:import|export)\b[^;'"]*\bfrom(?= ')|^import|\b(?:import|require)\()\s*['"`]([^'"`]+)/gm;

export interface SourceImport {
  /** The path of the importing file, relative to src/. */
  readonly file: string;
  /** The path of the imported file, relative to src/, or the name of a module. */
  readonly target: string;
  /** Whether the target is a file of this repository, instead of a package or a part of Node.js. */
  readonly isFile: boolean;
}

/** Returns the names of the modules that a file imports, as they are written there. */
export function importedModules(path: string): string[] {
  return Array.from(readFileSync(path, 'utf8').matchAll(MODULE_NAME), ([, name = '']) => name);
}

/** Returns all imports in src/, including those of types and those that are loaded on demand. */
export function sourceImports(): SourceImport[] {
  const paths = globSync('**/*.{ts,mts,cts,js,mjs,cjs}', { cwd: SRC });

  return paths.flatMap((path) => {
    const file = path.replaceAll(sep, posix.sep);

    return importedModules(join(SRC, path)).map((name) => {
      const isFile = name.startsWith('.');
      return { file, target: isFile ? posix.join(file, '..', name) : name, isFile };
    });
  });
}
