/** The header of each Lua script documents its interface. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { it } from 'node:test';

const LUA = new URL('../../lua/', import.meta.url);

for (const file of readdirSync(LUA).filter((name) => name.endsWith('.lua'))) {
  it(`lua/${file} documents KEYS, ARGV and the reply`, () => {
    const [, header = ''] =
      /^--\[\[(.*?)\]\]/s.exec(readFileSync(new URL(file, LUA), 'utf8')) ?? [];
    for (const word of ['KEYS', 'ARGV', 'Reply'])
      assert.ok(header.includes(word), `the header does not mention ${word}`);
  });
}
