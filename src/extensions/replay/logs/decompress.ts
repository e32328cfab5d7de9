/**
 * Recognizes a compressed log by its first bytes.
 *
 * A file extension would fail the user who runs `ssh web-1 cat access.log.2.gz | sluice replay -`,
 * or whose rotated logs have no `.gz`. Node.js cannot decide either: `createUnzip` only chooses
 * between gzip and deflate. It reports plain text with the same error as a damaged file, after it
 * has consumed bytes that a pipe does not deliver again.
 */
import { pipeline } from 'node:stream';
import { createGunzip } from 'node:zlib';
import { SluiceError } from '../../../base/errors.ts';
import { unreadableReason } from '../../../config/certificates/pem-files.ts';

/** The first bytes of every gzip file (RFC 1952, section 2.3.1), in hexadecimal. */
const GZIP_MAGIC = /^1f8b/;
/** Formats that would otherwise be read as invalid lines, with their first bytes in hexadecimal. */
const UNSUPPORTED = [
  { format: 'xz', magic: /^fd377a585a00/, command: 'xz -dc' },
  // pzstd starts with a skippable frame.
  { format: 'zstd', magic: /^(?:28b52ffd|502a4d18)/, command: 'zstd -dc' },
  { format: 'bzip2', magic: /^425a683[1-9]3141/, command: 'bzip2 -dc' },
  { format: 'lz4', magic: /^04224d18/, command: 'lz4 -dc' },
  { format: 'zip', magic: /^504b0304/, command: 'unzip -p' },
];
/** The length of the longest magic number. */
const MAGIC_BYTES = 6;

/**
 * Yields the content of a log, which is decompressed if it is in gzip.
 *
 * @param name of the log, for a message
 * @param onDamage is called if gzip is damaged. The content then ends at the damage.
 * @throws SluiceError SLUICE_USAGE if the log is compressed in another format
 */
export async function* decompress(
  pieces: AsyncGenerator<Buffer, undefined>,
  name: string,
  onDamage: (reason: string) => void,
): AsyncGenerator<Buffer> {
  const head = await headOf(pieces);
  const start = head.toString('hex', 0, MAGIC_BYTES);
  const unsupported = UNSUPPORTED.find(({ magic }) => magic.test(start));
  if (unsupported !== undefined) {
    throw new SluiceError(
      'SLUICE_USAGE',
      `${name} is compressed with ${unsupported.format}, but only gzip is supported ` +
        `(decompress it with ${unsupported.command}, and pass the output as a file or as -)`,
    );
  }

  async function* whole(): AsyncGenerator<Buffer> {
    yield head;
    yield* pieces;
  }
  if (!GZIP_MAGIC.test(start)) return yield* whole();

  try {
    // The error reaches the loop, too.
    for await (const piece of pipeline(whole(), createGunzip(), () => {})) yield piece as Buffer;
  } catch (error) {
    if (error instanceof SluiceError) throw error;
    onDamage(`truncated or damaged gzip: ${unreadableReason(error)}`);
  }
}

/** Reads enough pieces for a magic number, because a pipe may deliver a single byte. */
async function headOf(pieces: AsyncGenerator<Buffer, undefined>): Promise<Buffer> {
  let head = Buffer.alloc(0);
  while (head.length < MAGIC_BYTES) {
    const { value: more } = await pieces.next();
    if (more === undefined) break;
    head = Buffer.concat([head, more]);
  }
  return head;
}
