/** Keeps the names of records in order, so that a page of a list needs no search of all records. */
import assert from 'node:assert/strict';
import { firstIndex } from '../../base/first-index.ts';

/** A change moves up to this many names, and a chunk that grows beyond them is split in half. */
const MAX_CHUNK_NAMES = 512;

/**
 * A set of strings in the order of `<`. It is a list of short sorted lists, like `SortedList` of
 * Python's sortedcontainers: a change or a search takes two binary searches, and a name takes about
 * 12 bytes, because its string is shared with the map of the records.
 */
export class SortedNames {
  /** No chunk is empty, and all names of a chunk come before the names of the next chunk. */
  readonly #chunks: string[][] = [];

  /** Adds a name, unless the set already has it. */
  add(name: string): void {
    const index = this.#chunkIndexOf(name);
    const chunk = this.#chunks[index];
    if (chunk === undefined) {
      this.#chunks.push([name]);
      return;
    }

    const position = firstIndex(chunk, (each) => each >= name);
    if (chunk[position] === name) return;

    chunk.splice(position, 0, name);
    if (chunk.length <= MAX_CHUNK_NAMES) return;

    const half = MAX_CHUNK_NAMES / 2;
    this.#chunks.splice(index, 1, chunk.slice(0, half), chunk.slice(half));
  }

  /** Removes a name, if the set has it. */
  delete(name: string): void {
    const index = this.#chunkIndexOf(name);
    const chunk = this.#chunks[index] ?? [];
    const position = firstIndex(chunk, (each) => each >= name);
    if (chunk[position] !== name) return;

    chunk.splice(position, 1);
    if (chunk.length === 0) this.#chunks.splice(index, 1);
  }

  /**
   * Yields the names that come after `start`, in order. The set may change meanwhile: each name
   * that stays in the set is yielded exactly once, and other names at most once.
   */
  *after(start: string): Generator<string, undefined> {
    let names = this.#restOfChunk(start);
    for (let last = names.at(-1); last !== undefined; last = names.at(-1)) {
      yield* names;
      names = this.#restOfChunk(last);
    }
  }

  /** Returns a copy of the names after `start`, up to the end of the first chunk that has any. */
  #restOfChunk(start: string): string[] {
    const index = firstIndex(this.#chunks, (chunk) => lastOf(chunk) > start);
    const chunk = this.#chunks[index] ?? [];
    return chunk.slice(firstIndex(chunk, (each) => each > start));
  }

  /** Returns the index of the chunk in which a name belongs, or -1 if the set is empty. */
  #chunkIndexOf(name: string): number {
    const index = firstIndex(this.#chunks, (chunk) => lastOf(chunk) >= name);
    return Math.min(index, this.#chunks.length - 1);
  }
}

function lastOf(chunk: readonly string[]): string {
  const last = chunk.at(-1);
  assert.ok(last !== undefined, 'an empty chunk was not removed');
  return last;
}
