/** How the bytes of an access log become lines. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { gzipSync } from 'node:zlib';
import fc from 'fast-check';
import { linesIn, linesOf } from '../../../../src/extensions/replay/logs/log-files.ts';
import { temporaryFolder } from '../../../support/machine/temporary-folder.ts';

const LISTENER = { onRead() {}, onDamage() {} };

/** Reads a log that arrives in pieces of this size, as from a pipe. */
async function read(bytes: Buffer, size: number): Promise<string[]> {
  async function* pieces(): AsyncGenerator<Buffer, undefined> {
    for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
  }
  const all: string[] = [];
  for await (const lines of linesIn(pieces(), '-', LISTENER)) all.push(...lines);
  return all;
}

describe('the lines of a log', () => {
  it('do not depend on its encoding, its compression, or the size of its pieces', async () => {
    const text = fc.array(fc.oneof(fc.string(), fc.constantFrom('ä€😀', '', '\u0a0a')));
    const encode = fc.constantFrom(
      (each: string) => Buffer.from(each),
      (each: string) => Buffer.from(`\uFEFF${each}`),
      (each: string) => Buffer.from(`\uFEFF${each}`, 'utf16le'),
      (each: string) => Buffer.from(`\uFEFF${each}`, 'utf16le').swap16(),
      (each: string) => gzipSync(Buffer.from(`\uFEFF${each}`, 'utf16le')),
    );
    const end = fc.constantFrom('\n', '\r\n', '\r');
    const size = fc.integer({ min: 1, max: 20 });
    await fc.assert(
      fc.asyncProperty(text, encode, end, size, async (lines, encode, end, size) => {
        const bytes = encode(lines.map((line) => line + end).join(''));
        assert.deepEqual(await read(bytes, size), lines);
      }),
    );
  });

  it('may be shorter than a byte order mark, and need no final line break', async () => {
    assert.deepEqual(await read(Buffer.from('a'), 1), ['a']);
  });

  it('may contain any bytes, and never choose the encoding', async () => {
    const bytes = Buffer.concat([Buffer.from('<meta charset="koi8-r">\nä'), Buffer.of(0xfc)]);
    assert.deepEqual(await read(bytes, 100), ['<meta charset="koi8-r">', 'ä\uFFFD']);
  });
});

describe('a log that is not compressed with gzip', () => {
  /** The first bytes of the output of each program. */
  const starts = {
    xz: 'fd377a585a000004e6d6b446',
    zstd: '28b52ffd0458110000610a55',
    bzip2: '425a6839314159265359196d',
    lz4: '04224d186440a70200008061',
    zip: '504b03040a00000000005c53',
  };
  for (const [name, hex] of Object.entries(starts)) {
    it(`is refused with the name ${name}`, async () => {
      const message = new RegExp(`^standard input is compressed with ${name}, but .*zip`);
      await assert.rejects(read(Buffer.from(hex, 'hex'), 1), { code: 'SLUICE_USAGE', message });
    });
  }

  it('gets the command that decompresses it', async () => {
    const file = join(temporaryFolder('logs'), 'access.log.1');
    writeFileSync(file, Buffer.from(starts.xz, 'hex'));
    const message =
      `${file} is compressed with xz, but only gzip is supported ` +
      '(decompress it with xz -dc, and pass the output as a file or as -)';
    await assert.rejects(linesOf(file, LISTENER).next(), { message });
  });
});
