/**
 * Lets the test files of one folder share a process, which loads and compiles Sluice only once.
 *
 * `node --test` starts a process for each file, so `npm test` passes it one generated file for each
 * folder. The option `--test-isolation=none` cannot do this: it uses one core, and applies the
 * top-level hooks of each file to the tests of all files. Here, each file is a suite of its own.
 *
 * A file that changes its process for good, such as with a module hook, must be a system test.
 */
import { globSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join, sep } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Times } from './file-times.ts';
import { printTimes, readTimes } from './file-times.ts';

/** The folder of the generated files, which the script `test` of package.json runs. */
export const GROUPS = '.cache/test-groups';

/** The tests of Sluice are in `test/`, and those of a tool are in the tool's folder. */
export const TEST_FOLDERS = '{test,tools/*/test}';

/** These folders would keep one core busy long after the others, so each subfolder is a group. */
const LARGE_FOLDERS = ['test/extensions', 'test/extensions/peers', 'test/sharing'];

/** Writes a file for each group of the `*.test.ts` files below the folder `project`. */
export function writeGroups(project: string): void {
  const folder = join(project, GROUPS);
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });

  const files = globSync(`${TEST_FOLDERS}/**/*.test.ts`, { cwd: project }).sort();
  // The runner starts files in the order of their names. If small groups come last, no core idles.
  const groups = [...Map.groupBy(files, groupOf)].sort(([, a], [, b]) => b.length - a.length);

  for (const [index, [name, members]] of groups.entries()) {
    const fileName = `${String(index).padStart(3, '0')}-${name.replaceAll('/', '-')}.mjs`;
    const source =
      `import { describeGroup } from ${JSON.stringify(import.meta.url)};\n` +
      `describeGroup(${JSON.stringify(name)}, ${JSON.stringify(members)});\n`;
    writeFileSync(join(folder, fileName), source);
  }
}

/** Returns the name of the group of a file, such as `test/limiter`. */
function groupOf(file: string): string {
  const folders = file.split(sep).slice(0, -1);
  let depth = 2;
  while (depth < folders.length && LARGE_FOLDERS.includes(folders.slice(0, depth).join('/'))) {
    depth++;
  }
  return folders.slice(0, depth).join('/');
}

/** Declares a suite with the tests of `files`, whose paths start at the working directory. */
export function describeGroup(name: string, files: readonly string[]): void {
  // This is the `describe` that `skipTestsWithoutServers` may have wrapped.
  const { after, before, describe } = process.getBuiltinModule('node:test');

  describe(name, async () => {
    // Files load one after the other, so that their order does not depend on the speed of the disk.
    for (const file of files) {
      const loaded = Promise.withResolvers<void>();
      describe(file, async () => {
        let start: Times;
        before(() => {
          start = readTimes();
        });
        await import(pathToFileURL(file).href).finally(loaded.resolve);
        // Hooks run in the order of their declaration, so the times include the file's cleanup.
        after(() => printTimes(file, start));
      });
      await loaded.promise;
    }
  });
}
