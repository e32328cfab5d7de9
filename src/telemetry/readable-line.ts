/** Turns the lines of the log into short text for a person at a terminal. */
import { isJsonObject } from '../base/json-object.ts';
import { escapeControls } from '../base/text/printable.ts';

type Fields = Readonly<Record<string, unknown>>;

/** The length of the longest level, so that messages start in one column. */
const LEVEL_WIDTH = 5;
/** The length of `HH:MM:SS`. */
const TIME_LENGTH = 8;

/** Fields of the access log that are for analysis, and would make each request fill two lines. */
const DETAILS_OF_REQUEST: ReadonlySet<string> = new Set([
  'route',
  'host',
  'upstream',
  'decisionMs',
  'upstreamMs',
  'bytesIn',
  'bytesOut',
]);

/** Matches text that cannot be mistaken for the next field, or for an escape. */
const NEEDS_NO_QUOTES = /^[^\s"\\]+$/;

/**
 * Returns a line of JSON as the local time, the level, the message and `name=value` pairs, with a
 * newline. Only the frames of a stack get further lines. Control characters are escaped
 * everywhere, because clients choose paths and keys.
 */
export function readableLine(json: string): string {
  const { time, level, msg, stack, ...fields }: Fields = JSON.parse(json);
  const localTime = new Date(String(time)).toTimeString().slice(0, TIME_LENGTH);
  const words = msg === 'request' ? wordsOfRequest(fields) : [msg, ...pairsOf(fields)];
  const line = [localTime, String(level).padEnd(LEVEL_WIDTH), ...words].join(' ');

  const frames = typeof stack === 'string' ? stack.split('\n') : [];
  const lines = [line, ...frames.map((frame) => `    ${frame.trim()}`)];
  return `${lines.map(escapeControls).join('\n')}\n`;
}

/** Describes a request: `429 GET /login from 192.0.2.7 0.4 ms denied limits=login`. */
function wordsOfRequest(fields: Fields): string[] {
  const { status, method, path, client, durationMs, outcome, ...others } = fields;
  const shown = Object.entries(others).filter(([name]) => !DETAILS_OF_REQUEST.has(name));
  return [
    ...[status, method, path].map(textOf),
    `from ${textOf(client)}`,
    `${Number(durationMs).toFixed(1)} ms`,
    ...(outcome === 'allowed' ? [] : [textOf(outcome)]),
    ...pairsOf(Object.fromEntries(shown)),
  ];
}

/** Returns `name=value` for each field. Nested fields have dotted names. */
function pairsOf(fields: object, prefix = ''): string[] {
  return Object.entries(fields).flatMap(([name, value]) => {
    if (isJsonObject(value)) return pairsOf(value, `${prefix}${name}.`);
    return `${prefix}${name}=${textOf(value)}`;
  });
}

function textOf(value: unknown): string {
  if (Array.isArray(value) && value.length > 0) return value.map(textOf).join(',');
  return typeof value === 'string' && NEEDS_NO_QUOTES.test(value) ? value : JSON.stringify(value);
}
