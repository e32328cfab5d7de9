/** Turns the complete, compressed body of a request into one plain buffer. */
import type { Buffer } from 'node:buffer';
import type { Steps } from '../base/steps.ts';
import type { HttpError } from '../http/problems/http-errors.ts';
import { concatInSteps } from '../http/read-buffer.ts';
import type { Compression } from '../request/body/compressed-body.ts';
import { decompress, maxExpandedBytes } from '../request/body/compressed-body.ts';
import type { Downstream } from './downstream.ts';

/** Waits for the plain body. */
interface PlainBodyReader {
  /** The largest plain body that it reads. */
  readonly maxBytes: number;
  /** If it returns false, the work ends, and the reader gets no additional calls. */
  isWanted(): boolean;
  /** Gets the steps that join the plain body, or the error of the decompression. */
  done(result: Steps<Buffer> | HttpError): void;
}

/** Decompresses `content`, and stores its plain size in `downstream.decompressedBytes`. */
export function decompressBody(
  downstream: Downstream,
  content: Buffer,
  compression: Compression,
  { maxBytes, isWanted, done }: PlainBodyReader,
): void {
  const maxPlainBytes = maxExpandedBytes(content.length, maxBytes);
  const expanded = decompress(content, compression, maxPlainBytes, isWanted);
  void downstream.resumeAfter(expanded, (result) => {
    if (!isWanted()) return;

    const chunks = Array.isArray(result) ? result : [];
    downstream.decompressedBytes = chunks.reduce((sum, { length }) => sum + length, 0);
    done(Array.isArray(result) ? concatInSteps(chunks) : result);
  });
}
