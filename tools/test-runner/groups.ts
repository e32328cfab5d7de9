/**
 * Lets the test files of one folder share a process, which loads and compiles Sluice only once.
 *
 * `node --test` starts a process for each file, so the test scripts pass it one generated file for
 * each group. The option `--test-isolation=none` cannot do this: it uses one core, and applies the
 * top-level hooks of each file to the tests of all files. Here, each file is a suite of its own.
 *
 * A file that measures its process, or changes it permanently, has the tag `@ownProcess` with its
 * reason in its first comment.
 */
import { globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, sep } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Times } from './file-times.ts';
import { printTimes, readTimes } from './file-times.ts';

/** The folder of the generated files, which has a subfolder for each kind of tests. */
export const GROUPS = '.cache/test-groups';

/** The tests of Sluice are in `test/`, and those of a tool are in the tool's folder. */
export const TEST_FOLDERS = '{test,tools/*/test}';

/** These folders would keep one core busy long after the others, so each subfolder is a group. */
const LARGE_FOLDERS = ['test/extensions', 'test/extensions/peers', 'test/sharing'];

/** System tests take long, so larger groups would leave a core idle at the end of the run. */
const KINDS = {
  test: { suffix: '.test.ts', maxFiles: Number.POSITIVE_INFINITY },
  system: { suffix: '.system-test.ts', maxFiles: 6 },
};

export type GroupedKind = keyof typeof KINDS;

/** `own-network.ts` explains the second tag. */
const OWN_PROCESS = /^ \* @own(?:Process|Network) .*\n/m;

interface Group {
  readonly name: string;
  readonly files: readonly string[];
  /** The line with which a file asks for a process of its own. */
  readonly tag?: string;
}

/** Writes a file for each group of the tests of this kind below the folder `project`. */
export function writeGroups(project: string, kind: GroupedKind): void {
  const folder = join(project, GROUPS, kind);
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });

  for (const [index, { name, files, tag = '' }] of groupsOf(project, kind).entries()) {
    const fileName = `${String(index).padStart(3, '0')}-${name.replaceAll('/', '-')}.mjs`;
    const source =
      `/**\n${tag} */\n` +
      `import { describeGroup } from ${JSON.stringify(import.meta.url)};\n` +
      `describeGroup(${JSON.stringify(name)}, ${JSON.stringify(files)});\n`;
    writeFileSync(join(folder, fileName), source);
  }
}

/** Returns the groups in the order of their start. If small groups come last, no core idles. */
function groupsOf(project: string, kind: GroupedKind): Group[] {
  const { suffix, maxFiles } = KINDS[kind];
  const files = globSync(`${TEST_FOLDERS}/**/*${suffix}`, { cwd: project }).sort();
  const alone = files.flatMap((file) => {
    const [tag] = OWN_PROCESS.exec(readFileSync(join(project, file), 'utf8')) ?? [];
    return tag === undefined ? [] : [{ name: file, files: [file], tag }];
  });
  const others = files.filter((file) => !alone.some(({ name }) => name === file));

  const shared = [...Map.groupBy(others, folderOf)]
    .flatMap(([name, members]) => split({ name, files: members }, maxFiles))
    .sort((a, b) => b.files.length - a.files.length);
  return [...alone, ...shared];
}

/** Deals out the files, so that slow files with similar names get into different groups. */
function split(group: Group, maxFiles: number): Group[] {
  const count = Math.ceil(group.files.length / maxFiles);
  if (count <= 1) return [group];

  return Array.from({ length: count }, (_, part) => ({
    name: `${group.name}#${part + 1}`,
    files: group.files.filter((_file, index) => index % count === part),
  }));
}

/** Returns the folder whose files share processes with this file, such as `test/limiter`. */
function folderOf(file: string): string {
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
