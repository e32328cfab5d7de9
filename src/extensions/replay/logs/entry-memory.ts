/** Makes the memory of a log entry predictable, because sorting holds tens of thousands of them. */
import { detached as copyOf } from '../../../base/text/detached.ts';
import type { LogEntry } from './log-entry.ts';

/** The memory of a header apart from its name and its value, expressed in characters. */
const HEADER_OVERHEAD = 24;

/**
 * Returns the entry with copies of its strings. A parser returns slices of a piece of the log, and
 * V8 keeps the whole piece in memory as long as a slice of it exists.
 */
export function detached(entry: LogEntry): LogEntry {
  const { client, host } = entry;
  const headers: Record<string, string> = {};
  for (const name in entry.headers) headers[name] = copyOf(entry.headers[name] ?? '');

  // This runs for each line, and spreading the entry is slower.
  return {
    atMs: entry.atMs,
    wholeSecond: entry.wholeSecond,
    durationMs: entry.durationMs,
    client: client && copyOf(client),
    method: copyOf(entry.method),
    target: copyOf(entry.target),
    host: host && copyOf(host),
    status: entry.status,
    headers,
    known: entry.known,
    masked: entry.masked,
    hasQuery: entry.hasQuery,
  };
}

/**
 * Returns the size of those parts of a {@link detached} entry that a client chooses. The unit is
 * the character, which takes one or two bytes.
 */
export function charactersOf({ method, target, host, headers, known, masked }: LogEntry): number {
  let characters = method.length + target.length + (host?.length ?? 0);
  for (const name in headers) {
    characters += HEADER_OVERHEAD + name.length + (headers[name]?.length ?? 0);
  }
  for (const name of masked) characters += HEADER_OVERHEAD + name.length;
  if (known !== 'all') for (const name of known) characters += name.length;
  return characters;
}
