/** Reading files up to a limit, and decoding them strictly. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { isBug } from '../../../src/base/errors.ts';
import { readBytes, readBytesSync, readTextFile } from '../../../src/base/text/text-file.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';

const TOO_LARGE = { code: 'too-large', message: 'it is larger than 1KiB' };

function fileWith(content: string | Buffer): string {
  const path = join(temporaryFolder('text-file'), 'file');
  writeFileSync(path, content);
  return path;
}

test('a file is read up to the limit, and one more byte is refused', async () => {
  for (const size of [0, 1, 1024]) {
    const content = Buffer.alloc(size, 'ab');
    assert.deepEqual(readBytesSync(fileWith(content), 1024), content);
    assert.deepEqual(await readBytes(fileWith(content), 1024), content);
  }

  const path = fileWith(Buffer.alloc(1025));
  assert.throws(() => readBytesSync(path, 1024), TOO_LARGE);
  await assert.rejects(readBytes(path, 1024), TOO_LARGE);
});

test('a device without an end is refused', async () => {
  assert.throws(() => readBytesSync('/dev/zero', 1024), TOO_LARGE);
  await assert.rejects(readBytes('/dev/zero', 1024), TOO_LARGE);
});

test('a pipe, which reports no size, is read whole', async () => {
  const path = join(temporaryFolder('text-file'), 'pipe');
  execFileSync('mkfifo', [path]);
  const content = Buffer.alloc(300_000, 'abcdefg');

  const [bytes] = await Promise.all([readBytes(path, content.length), writeFile(path, content)]);
  assert.ok(bytes.equals(content));
});

test('a byte order mark is not part of the text', () => {
  assert.equal(readTextFile(fileWith('\uFEFFMüller'), 1024), 'Müller');
});

test('other encodings are refused with the fix, and not as a bug', () => {
  for (const bytes of [Buffer.from('Müller', 'latin1'), Buffer.from('\uFEFFa', 'utf16le')]) {
    assert.throws(
      () => readTextFile(fileWith(bytes), 1024),
      (error: Error) => error.message.includes('save it as UTF-8') && !isBug(error),
    );
  }
});
