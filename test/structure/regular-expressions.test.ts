/**
 * Finds regular expressions in src/ that take quadratic time or more. For a header of 15 kB, such
 * an expression can block the process for half a second.
 *
 * The check is not a proof. It reads only literals, and scslre finds only attacks that repeat a
 * single character: it accepts `/ab.*c/`, which is quadratic for `ababab…`.
 *
 * Rewrite a reported expression: `/(?<!a)a+$/` is the linear form of `/a+$/`. If no outsider can
 * exploit it, you can instead add it to `EXCEPTIONS` with the reason. If an expression that this
 * test cannot check reads what a client sends, time it with a long string that almost matches.
 */
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { join, posix, sep } from 'node:path';
import { describe, it } from 'node:test';
import { parseSync, Visitor } from 'oxc-parser';
import { analyse } from 'scslre';

const SRC = join(import.meta.dirname, '../../src');

/** The reported expressions that stay, each with the reason why no outsider can exploit it. */
const EXCEPTIONS = [
  {
    file: 'base/network/address-list.ts',
    expression: /([^#;\r\n]*)[^\r\n]*(?:\r\n?|\n|$)/g,
    reason: 'It matches every line at the first attempt, so it never backtracks.',
  },
  {
    file: 'cli/top/top-table.ts',
    expression: /[^,= ]+:[^,= ]+(?==)/,
    reason: 'It reads the IDs and names of keys, in which long values are hashed or cut.',
  },
  {
    file: 'extensions/dashboard/presentation/format.js',
    expression: /(?:[^,=]+=)?sha256=([\w-]{8})[\w-]+/g,
    reason: 'It reads the IDs and names of keys, in which long values are hashed or cut.',
  },
  {
    file: 'extensions/dashboard/presentation/format.js',
    expression: /jwt[:@][^,=]*\/([^,=]+)=([^,]+)/g,
    reason: 'It reads the IDs and names of keys, in which long values are hashed or cut.',
  },
  {
    file: 'extensions/replay/numbers.ts',
    expression: /\B(?=(\d{3})+$)/g,
    reason: 'It reads a number, which JavaScript prints with at most 21 digits.',
  },
];

/** Returns the literals that scslre reports in a file. Fails if the file cannot be parsed. */
function slowExpressionsIn(file: string, code: string): string[] {
  const { program, errors } = parseSync(file, code);
  assert.equal(errors.length, 0, `${file} cannot be parsed: ${errors[0]?.message}`);

  const slow: string[] = [];
  const visitor = new Visitor({
    Literal(node) {
      if (!('regex' in node)) return;
      const { reports } = analyse({ source: node.regex.pattern, flags: node.regex.flags });
      if (reports.length > 0) slow.push(`${file}: ${node.raw}`);
    },
  });
  visitor.visit(program);
  return slow;
}

describe('the check of regular expressions', () => {
  it('reports exactly the listed exceptions in src/', () => {
    const reported = globSync('**/*.{ts,mts,cts,js,mjs,cjs}', { cwd: SRC }).flatMap((path) =>
      slowExpressionsIn(path.replaceAll(sep, posix.sep), readFileSync(join(SRC, path), 'utf8')),
    );
    const listed = EXCEPTIONS.map(({ file, expression }) => `${file}: ${expression}`);

    assert.deepEqual(reported.toSorted(), listed.toSorted());
  });

  it('fails for a file that it cannot parse', () => {
    assert.throws(() => slowExpressionsIn('a.ts', 'const = /a+$/;'), /a\.ts cannot be parsed/);
  });
});
