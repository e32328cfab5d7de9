/** Makes the memory of a log entry predictable, because sorting holds tens of thousands of them. */
import { flatCopy } from '../flat-copy.ts';
import type { LogEntry, ParsedLine } from './log-entry.ts';

/** The memory of a header apart from its name and its value, expressed in characters. */
const HEADER_OVERHEAD = 24;

/**
 * Returns a parsed line with copies of the strings of its entry. A parser cuts them from a piece of
 * the log, and V8 keeps the whole piece in memory as long as a slice of it exists.
 */
export function detached(parsed: ParsedLine): ParsedLine {
  return parsed !== 'other' && 'entry' in parsed ? { entry: copyOf(parsed.entry) } : parsed;
}

function copyOf(entry: LogEntry): LogEntry {
  const { client, host } = entry;
  const headers: Record<string, string> = {};
  for (const name in entry.headers) headers[name] = flatCopy(entry.headers[name] ?? '');

  // This runs for each line, and spreading the entry is slower.
  return {
    atMs: entry.atMs,
    wholeSecond: entry.wholeSecond,
    durationMs: entry.durationMs,
    client: client && flatCopy(client),
    method: flatCopy(entry.method),
    target: flatCopy(entry.target),
    host: host && flatCopy(host),
    status: entry.status,
    headers,
    known: entry.known,
    masked: entry.masked,
    hasQuery: entry.hasQuery,
  };
}

/**
 * Returns the size of those parts of an entry that a client chooses. The unit is the character,
 * which takes one or two bytes.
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
