/** Removes the usage from a stream whose client has not asked for it, and may not expect it. */
import { Buffer } from 'node:buffer';

/** An event that exists only because Sluice has asked for the usage. */
const ONLY_USAGE = /^(?=.*"choices"\s*:\s*\[\s*\]).*"usage"\s*:\s*\{/s;
/** An event with more bytes is not the one with the usage, and is passed on unfinished. */
const MAX_EVENT_BYTES = 16_384;

/** Passes on each server-sent event as soon as it is complete, except the one with the usage. */
export class UsageEventFilter {
  /** The incomplete event at the end of the stream so far. */
  #held = '';

  /** Returns what the client gets for a chunk of the stream. */
  data(chunk: Buffer): Buffer {
    const events = (this.#held + chunk.toString('latin1')).split(/(?<=\n\r?\n)/);
    const last = events.at(-1) ?? '';
    const holdsLast = last.length <= MAX_EVENT_BYTES && !/\n\r?\n$/.test(last);
    this.#held = holdsLast ? last : '';
    if (holdsLast) events.pop();

    return Buffer.from(events.filter((event) => !ONLY_USAGE.test(event)).join(''), 'latin1');
  }

  /** Returns the rest of the stream, if any is held. */
  end(): Buffer | undefined {
    return this.#held === '' ? undefined : Buffer.from(this.#held, 'latin1');
  }
}
