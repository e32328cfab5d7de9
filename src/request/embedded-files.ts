/** Estimates how much text a prompt has, without the images and files that it embeds as Base64. */
import type { Buffer } from 'node:buffer';
import type { Steps } from '../core/steps.ts';
import { findByte, STEP_BYTES } from '../core/steps.ts';

/** Shorter Base64 counts as text, and each file counts as a text of this length. */
const FILE_BYTES = 2_000;
/** What precedes a file: in a data URL (OpenAI), or as a field of its own (Anthropic). */
const MARKER = String.raw`(?:;base64,|"data":\s{0,64}")`;
/** The longest match of {@link MARKER}. */
const MAX_MARKER_BYTES = 72;
/** Both alphabets of Base64, and the escapes of JSON. */
const BASE64 = String.raw`\w+/=\\-`;
const FILE_START = new RegExp(`${MARKER}[${BASE64}]{${FILE_BYTES}}`);
const FILE_END = new RegExp(`[^${BASE64}]`);
/** A step also reads the beginning of the next step, because a file may start between them. */
const WINDOW_BYTES = STEP_BYTES + MAX_MARKER_BYTES + FILE_BYTES;

/**
 * Measures a request to an LLM API in bytes of text. The tokens of embedded files, such as images,
 * do not depend on their size, so each file counts as {@link FILE_BYTES}.
 */
export function* measureText(content: Buffer): Steps<number> {
  let textBytes = content.length;
  let at = 0;
  while (at < content.length) {
    const file = FILE_START.exec(content.toString('latin1', at, at + WINDOW_BYTES));
    if (file === null) {
      at += STEP_BYTES;
    } else {
      const start = at + file.index;
      at = yield* findByte(content, FILE_END, start + file[0].length);
      textBytes -= at - start - FILE_BYTES;
    }
    yield;
  }
  return textBytes;
}
