/** Copies the strings that a replay stores by the thousand. */
import { MIN_SLICE_LENGTH } from '../../base/text/detached.ts';

/**
 * Copies a string, so that it does not keep the string from which it was cut in memory.
 *
 * `detached` in `base/text/` copies faster, but its result is a slice of the copy. That is a second
 * object for the garbage collector to move, and a `Map` compares slices more slowly.
 */
export function flatCopy(text: string): string {
  return text.length < MIN_SLICE_LENGTH ? text : [text[0], text.slice(1)].join('');
}
