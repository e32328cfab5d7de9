/**
 * Enforces the rules of test/README.md: the folder of a test is its subject, its suffix says when
 * it runs, and test/ does not depend on tools/.
 */
import assert from 'node:assert/strict';
import { existsSync, globSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { describe, it } from 'node:test';

const ROOT = join(import.meta.dirname, '../..');

/** These folders of test/ have no counterpart in src/, and may have any subfolders. */
const OTHER_SUBJECTS = [
  'docs',
  'e2e',
  'helm',
  'performance',
  'simulation',
  'stored-formats',
  'structure',
  'support',
  // These folders hold tests that inject faults into the subject of their parent folder.
  'overload/stages',
  'proxy/faults',
  'redis/faults',
  'sharing/redis/outages',
];

/** A script runs each of these suffixes. For `type-test`, that script is `npm run types`. */
const KNOWN_SUFFIX = /\.(test|(system|serial|long|type)-test)\.ts$/;
const ANY_SUFFIX = /([._-](test|spec)|\.tests)\.\w+$/;
/** Matches a test at the top level. A shared suite declares its tests inside a function. */
const DECLARES_TESTS = /^(await )?(describe|it|test)(\.\w+)?\(/m;

/** These files have tests without a suffix, because only the fuzzer or a maintainer starts them. */
const RUN_BY_PATH = ['test/performance/expensive-request-search.ts', 'tools/upgrade-test/main.ts'];

/** These tests may use tools/, because their subjects are the bundle and the tools' help. */
const USERS_OF_TOOLS = [
  'test/performance/prototypes.system-test.ts',
  'test/performance/retained-memory.system-test.ts',
  'test/structure/tools-help.long-test.ts',
  'test/structure/test-layout.test.ts',
];
/** Matches a module of tools/ in a string, including a path that `join` builds from its parts. */
const PATH_OF_TOOL = /['"`]\S*\btools\/[\w./-]+\.[cm]?[jt]s\b|join\(.*'[./]*tools\/?',/;

const RELATIVE_MODULE = /(?<=')\.\.?\/[^']+\.ts(?=')/g;

const files = globSync('{src,test,tools}/**/*.{ts,mts,cts,js,mjs,cjs}', {
  cwd: ROOT,
  exclude: ['**/node_modules', 'tools/site'],
});
const tests = files.filter((file) => KNOWN_SUFFIX.test(file));

function read(file: string): string {
  return readFileSync(join(ROOT, file), 'utf8');
}

function assertNone(offending: readonly string[], advice: string): void {
  assert.ok(offending.length === 0, [advice, ...offending].join('\n'));
}

function isInFolderOfSubject(test: string): boolean {
  if (!test.startsWith('test/')) return /^tools\/[^/]+\/test\//.test(test);
  if (OTHER_SUBJECTS.some((subject) => test.startsWith(`test/${subject}/`))) return true;

  const folder = posix.relative('test', posix.dirname(test));
  return folder !== '' && existsSync(join(ROOT, 'src', folder));
}

/** Returns the folder within which a helper may be used, such as `test/extensions/peers`. */
function topFolderOf(file: string): string {
  return file.split('/', file.startsWith('test/extensions/') ? 3 : 2).join('/');
}

describe('the layout of the tests', () => {
  it('has tests in test/ and in tools/', () => {
    assert.ok(tests.some((test) => test.startsWith('test/')));
    assert.ok(tests.some((test) => test.startsWith('tools/')));
  });

  it('puts each test into the folder of its subject', () => {
    assertNone(
      tests.filter((test) => !isInFolderOfSubject(test)),
      'Move these tests to a folder of test/ that src/ has too, or to tools/NAME/test/:',
    );
  });

  it('gives each test a suffix that a script runs', () => {
    const others = files.filter((file) => !KNOWN_SUFFIX.test(file) && !RUN_BY_PATH.includes(file));

    assertNone(
      others.filter((file) => ANY_SUFFIX.test(file) || DECLARES_TESTS.test(read(file))),
      'No script runs these files. Give them one of the suffixes in test/README.md:',
    );
  });

  // Biome rejects imports of tools/, but does not see the path of a program that a test starts.
  it('keeps test/ independent of tools/', () => {
    const checked = files.filter(
      (file) => file.startsWith('test/') && !USERS_OF_TOOLS.includes(file),
    );

    assertNone(
      checked.filter((file) => PATH_OF_TOOL.test(read(file))),
      'These files use a tool. Move shared code to test/support/, or the test to its tool:',
    );
  });

  it('keeps shared code in test/support/', () => {
    const borrowed = files
      .filter((file) => !file.startsWith('src/'))
      .flatMap((file) =>
        (read(file).match(RELATIVE_MODULE) ?? [])
          .map((path) => posix.join(file, '..', path))
          .filter((helper) => helper.startsWith('test/') && !helper.startsWith('test/support/'))
          .filter((helper) => topFolderOf(helper) !== topFolderOf(file))
          .map((helper) => `${helper} (used by ${file})`),
      );

    assertNone(borrowed, 'Another folder uses these helpers. Move them to test/support/:');
  });
});
