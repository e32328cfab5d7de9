/** Copies the parts of a request or a reply that are stored. */

/** V8 copies shorter substrings by itself (`SlicedString::kMinLength`). */
export const MIN_SLICE_LENGTH = 13;

/**
 * Copies a string. A substring keeps the original string in memory, so use this to store a part of
 * a request for longer than the request.
 */
export function detached(text: string): string {
  return text.length < MIN_SLICE_LENGTH ? text : ` ${text}`.slice(1);
}
