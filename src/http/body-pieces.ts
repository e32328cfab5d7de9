/**
 * A complete body whose bytes are not joined. Adding a field to 32 MB of JSON would otherwise copy
 * them, which doubles their memory and can block the event loop for 100 ms.
 */
import type { Buffer } from 'node:buffer';

/** The pieces are mostly views of the original body. A connection must not free them. */
export class BodyPieces {
  readonly pieces: readonly Buffer[];
  /** The bytes of all pieces. */
  readonly length: number;

  constructor(pieces: readonly Buffer[]) {
    this.pieces = pieces;
    this.length = pieces.reduce((sum, { length }) => sum + length, 0);
  }

  /** Decodes the whole body. No piece may end within a character. */
  toString(encoding?: BufferEncoding): string {
    return this.pieces.map((piece) => piece.toString(encoding)).join('');
  }
}

/** Returns views of the bytes from `start` to `end` of a body. None of the views is empty. */
export function viewsOf(body: Buffer | BodyPieces, start = 0, end = body.length): Buffer[] {
  const views: Buffer[] = [];
  let offset = 0;
  for (const piece of body instanceof BodyPieces ? body.pieces : [body]) {
    const view = piece.subarray(Math.max(0, start - offset), Math.max(0, end - offset));
    if (view.length > 0) views.push(view);
    offset += piece.length;
  }
  return views;
}
