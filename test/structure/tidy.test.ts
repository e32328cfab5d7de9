/**
 * Keeps idioms that save lines at the expense of readers out of src/ and lua/, where neither the
 * formatter nor the linter notices them. The model is `src/tidy.zig` of TigerBeetle. Also
 * keeps measurements of a shared process out of `npm test`.
 */
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';

const ROOT = join(import.meta.dirname, '../..');
const MAX_COLUMNS = 100;

/** The formatter does not break a path or a URL, so their lines may be longer. */
const UNBREAKABLE = /^import |^(export .*|\}) from '|https?:\/\//;

interface BannedIdiom {
  readonly name: string;
  /** Why the idiom is banned, and what to write instead. */
  readonly reason: string;
  readonly pattern: RegExp;
  /** A line that the pattern must match, so that a broken pattern does not go unnoticed. */
  readonly example: string;
  /** The file that implements the replacement, and therefore needs the idiom. */
  readonly allowedIn?: string;
}

const BANNED_IDIOMS: readonly BannedIdiom[] = [
  {
    name: 'literal spread into a literal',
    reason: 'The spread only defeats the formatter. Write one property or element per line.',
    pattern: /^\s*\.\.\.(\{.*\}|\[.*\]),$/,
    example: '  ...{ file, env },',
  },
  {
    name: 'variables declared through a tuple',
    reason: 'Readers have to pair names and values by position. Declare one variable per line.',
    pattern: /\b(let|const) \[[\w, ]+\](: [^=]+)? = \[[^\]]*\];/,
    example: "let [path, detail] = ['', ''];",
  },
  {
    name: 'list written as one string',
    reason: 'The compiler cannot check the elements of a string. Write an array.',
    pattern: /['`]\.split\((' '|\/\\s\+\/)\)/,
    example: "const METHODS = 'GET PUT'.split(' ');",
  },
  {
    name: 'JSDoc tag after other text',
    reason: 'Readers look for tags at the start of a line. Give each tag a line of its own.',
    pattern: /^\s*(\/\*\*|\*) +\S.* @(param|returns|throws)\b/,
    example: '/** Parses a rate. @throws if the text is invalid. */',
  },
  {
    name: 'comment in the notation "undefined: meaning"',
    reason: 'Only its author knows the notation. Write a sentence: "Returns `undefined` if …".',
    pattern: /^\s*(\/\*\*|\*|\/\/).*\bundefined: /,
    example: '/** undefined: unknown limit */',
  },
  {
    name: 'hand-written sleep',
    reason: 'A timer in a promise hides a simple intent. Use `sleep` of core/clock.ts.',
    pattern: /\bnew Promise\b.*\b(after\(.+, resolve\)|setTimeout\(resolve,)/,
    example: 'await new Promise((resolve) => clock.after(delayMs, resolve));',
    allowedIn: 'src/core/clock.ts',
  },
];

interface SourceLine {
  readonly path: string;
  readonly number: number;
  readonly text: string;
}

/** Reads all lines of hand-written code in the files that match the glob patterns. */
function readSourceLines(patterns: readonly string[]): SourceLine[] {
  const paths = globSync(patterns, { cwd: ROOT });
  const handWritten = paths.filter((path) => !path.includes('/generated/'));

  return handWritten.flatMap((path) => {
    const texts = readFileSync(join(ROOT, path), 'utf8').split('\n');
    return texts.map((text, index) => ({ path, number: index + 1, text }));
  });
}

/** Fails with the reason and the position of each offending line, if there is any. */
function assertNone(offending: readonly SourceLine[], reason: string): void {
  const positions = offending.map(({ path, number, text }) => `${path}:${number}: ${text.trim()}`);
  assert.ok(positions.length === 0, [reason, ...positions].join('\n'));
}

describe('the code in src/ and lua/', () => {
  const lines = readSourceLines(['src/**/*.{ts,js}', 'lua/**/*.lua']);

  it('is found', () => {
    assert.ok(lines.some(({ path }) => path.endsWith('.ts')));
    assert.ok(lines.some(({ path }) => path.endsWith('.lua')));
  });

  for (const { name, reason, pattern, example, allowedIn } of BANNED_IDIOMS) {
    it(`has no ${name}`, () => {
      assert.match(example, pattern);

      const offending = lines.filter(({ path, text }) => path !== allowedIn && pattern.test(text));
      assertNone(offending, reason);
    });
  }

  it(`has no line over ${MAX_COLUMNS} columns, except for imports and URLs`, () => {
    const tooLong = lines.filter(
      ({ text }) => text.length > MAX_COLUMNS && !UNBREAKABLE.test(text),
    );
    assertNone(tooLong, 'The formatter does not break comments and strings. Break them by hand.');
  });
});

describe('the files of npm test', () => {
  it('do not read the memory or CPU time of their process', () => {
    const pattern = /\b(memory|cpu|resource)Usage[.(]|\bused_heap_size\b/;
    const lines = readSourceLines(['test/**/*.test.ts']);
    const serialLines = readSourceLines(['test/**/*.serial-test.ts']);
    assert.ok(
      serialLines.some(({ text }) => pattern.test(text)),
      'the pattern finds measurements',
    );

    assertNone(
      lines.filter(({ text }) => pattern.test(text)),
      'The files of a folder share a process. Assert the cause, such as buffered bytes or steps, ' +
        'or move the test to a *.serial-test.ts.',
    );
  });
});
