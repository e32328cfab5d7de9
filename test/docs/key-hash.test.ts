/** The pages print a command that computes the hash in the ID of a key. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { it } from 'node:test';
import { escapeValue } from '../../src/request/keys/key-text.ts';

const PAGES = [
  'docs/reference/keys.md',
  'docs/guides/limit-by-api-key.md',
  'docs/guides/roll-out-a-limit-behind-nginx.md',
];

const PRINTABLE_ASCII = String.fromCharCode(...Array.from({ length: 95 }, (_, i) => 0x20 + i));

for (const page of PAGES) {
  it(`the command in ${page} encodes a key as Sluice does before it hashes the key`, () => {
    const text = readFileSync(new URL(`../../${page}`, import.meta.url), 'utf8');
    const [, script] = /\| sed '([^']+)' \| openssl/.exec(text) ?? [];
    assert.ok(script !== undefined, 'the page has the command');

    const encoded = execFileSync('sed', [script], {
      input: `${PRINTABLE_ASCII}\n`,
      encoding: 'utf8',
    });

    assert.equal(encoded, `${escapeValue(PRINTABLE_ASCII)}\n`);
  });
}
