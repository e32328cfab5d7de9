/** Removes the usage from a stream whose client has not asked for it, and may not expect it. */
import { Buffer } from 'node:buffer';

/** The event that exists only because Sluice has asked for the usage matches both expressions. */
const HAS_USAGE = /"usage"\s*:\s*\{/;
const HAS_NO_CHOICES = /"choices"\s*:\s*\[\s*\]/;
/** The position after the empty line that ends an event. */
const EVENT_END = /(?<=\n\r?\n)/;
/** An event with more bytes is not the one with the usage, and is passed on unfinished. */
const MAX_EVENT_BYTES = 16_384;

/** Passes on each server-sent event as soon as it is complete, except the one with the usage. */
export class UsageEventFilter {
  /** The incomplete event at the end of the stream so far. */
  #held = '';

  /** Returns what the client gets for a chunk of the stream. */
  data(chunk: Buffer): Buffer {
    const text = this.#held + chunk.toString('latin1');
    const lastStart = endOfEvents(text);
    const end = text.length - lastStart <= MAX_EVENT_BYTES ? lastStart : text.length;
    const passed = text.slice(0, end);
    const isWholeChunk = this.#held === '' && end === text.length;
    this.#held = text.slice(end);

    // Only one event of a stream has the usage.
    if (!HAS_USAGE.test(passed)) return isWholeChunk ? chunk : Buffer.from(passed, 'latin1');
    const events = passed.split(EVENT_END).filter((event) => !hasOnlyUsage(event));
    return Buffer.from(events.join(''), 'latin1');
  }

  /** Returns the rest of the stream, if any is held. */
  end(): Buffer | undefined {
    return this.#held === '' ? undefined : Buffer.from(this.#held, 'latin1');
  }
}

function hasOnlyUsage(event: string): boolean {
  return HAS_USAGE.test(event) && HAS_NO_CHOICES.test(event);
}

/** Returns the position after the last complete event, or 0 if there is none. */
function endOfEvents(text: string): number {
  for (let at = text.lastIndexOf('\n'); at > 0; at = text.lastIndexOf('\n', at - 1)) {
    if (text.endsWith('\n', at) || text.endsWith('\n\r', at)) return at + 1;
  }
  return 0;
}
