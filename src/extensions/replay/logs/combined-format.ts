/** Parses a line in the common or combined log format of Apache, nginx and Traefik. */
import assert from 'node:assert/strict';
import { canonicalIp } from '../../../base/network/ip-address.ts';
import { normalizeHost } from '../../../request/host.ts';
import { remembered, rememberedLast } from '../../../request/remembered.ts';
import { flatCopy } from '../flat-copy.ts';
import type { LogEntry, ParsedLine } from './log-entry.ts';
import { isLoggedValue, NO_NAMES } from './log-entry.ts';
import { parseLogTime } from './log-time.ts';

type LoggedHeaders = Pick<LogEntry, 'headers' | 'known'>;

const NO_HEADERS: LoggedHeaders = { headers: {}, known: NO_NAMES };
/** The headers of the combined format. */
const COMBINED: ReadonlySet<string> = new Set(['referer', 'user-agent']);
const WITH_FORWARDED: ReadonlySet<string> = new Set([...COMBINED, 'x-forwarded-for']);
const REQUEST_LINE = /^[!#$%&'*+.^_`|~0-9A-Za-z-]+ \S+(?: HTTP\/\d(?:\.\d)?)?$/;
const STATUS = /^ \d{3}\b/;
/** X-Forwarded-For, which nginx appends by default. */
const ADDRESSES = /^(?:-|[0-9a-fA-F.:,[\] ]+)$/;
/** Traefik's common format ends with the duration. */
const DURATION = / (\d{1,9})ms\s*$/;
/** The number of characters of an invalid value that an error message quotes. */
const MAX_QUOTED = 40;

// Most lines repeat the method and the status of the line before.
const methodOf = rememberedLast((text: string) => flatCopy(text.toUpperCase()));
const statusOf = rememberedLast(Number);

/**
 * Parses `ADDRESS - USER [TIME] "METHOD TARGET HTTP/1.1" STATUS BYTES "REFERER" "USER AGENT"`.
 * The last two fields may be missing, more fields may follow, and `VHOST:PORT` may come first.
 * The strings of the entry are copies, which do not keep the line in memory.
 */
export function parseCombinedLine(line: string): ParsedLine {
  const open = line.indexOf(' [');
  const close = line.indexOf('] "', open);
  if (open === -1 || close === -1) return { error: 'unknown format' };

  // After a virtual host, the address is the second word. The user's name, at the end, may contain
  // spaces.
  const first = flatCopy(line.slice(0, line.indexOf(' ')));
  const address = canonicalIp(first);
  const client = address ?? canonicalIp(line.slice(0, open).split(' ', 2)[1] ?? '');
  if (client === undefined) return { error: 'no client address at the start' };
  if (address === undefined && normalizeHost(first) === undefined) {
    return { error: 'unknown prefix before the client address' };
  }

  const timeText = line.slice(open + ' ['.length, close);
  const time = parseLogTime(timeText);
  if (time === undefined) return { error: `invalid time: [${timeText.slice(0, MAX_QUOTED)}]` };

  const request = quoted(line, close + '] '.length);
  if (request === undefined) return { error: 'unterminated "request"' };
  if (!REQUEST_LINE.test(request.text)) {
    return { error: `invalid request: "${request.text.slice(0, MAX_QUOTED)}"` };
  }
  const methodEnd = request.text.indexOf(' ');
  const targetEnd = request.text.indexOf(' ', methodEnd + 1);
  const target = request.text.slice(methodEnd + 1, targetEnd === -1 ? undefined : targetEnd);

  const rest = line.slice(request.end);
  const duration = rest.trimEnd().endsWith('ms') ? DURATION.exec(rest)?.[1] : undefined;
  const { headers, known } = headersAfter(line, request.end);
  return {
    entry: {
      atMs: time.ms,
      wholeSecond: time.wholeSecond,
      durationMs: duration === undefined ? undefined : Number(duration),
      client: address ?? flatCopy(client),
      method: methodOf(request.text.slice(0, methodEnd)),
      target: flatCopy(target),
      host: address === undefined ? first : undefined,
      status: STATUS.test(rest) ? statusOf(rest.slice(' '.length, ' 200'.length)) : undefined,
      headers,
      known,
      masked: NO_NAMES,
      hasQuery: true,
    },
  };
}

/** Reads the headers from the quoted fields that follow the index `start`. */
function headersAfter(line: string, start: number): LoggedHeaders {
  const refererStart = line.indexOf('"', start);
  const refererEnd = endOfQuoted(line, refererStart);
  const agentEnd = refererEnd && endOfQuoted(line, refererEnd + 1);
  if (agentEnd === undefined) return NO_HEADERS;

  const combined = refererAndAgentOf(line.slice(refererStart, agentEnd));
  const extra = quoted(line, agentEnd + 1)?.text;
  if (extra === undefined || !ADDRESSES.test(extra)) return combined;

  const { headers } = combined;
  if (!isLoggedValue(extra)) return { headers, known: WITH_FORWARDED };
  return { headers: { ...headers, 'x-forwarded-for': flatCopy(extra) }, known: WITH_FORWARDED };
}

/**
 * Reads `"REFERER" "USER AGENT"`. All requests for the files of a page repeat these fields, so
 * their entries share the result.
 */
const refererAndAgentOf = remembered((fields): LoggedHeaders => {
  const referer = quoted(fields, 0);
  const agent = referer && quoted(fields, referer.end + 1);
  assert(referer !== undefined && agent !== undefined, 'the caller has found both fields');

  const headers: Record<string, string> = {};
  if (isLoggedValue(referer.text)) headers['referer'] = flatCopy(referer.text);
  if (isLoggedValue(agent.text)) headers['user-agent'] = flatCopy(agent.text);
  return { headers, known: COMBINED };
});

/**
 * Reads the quoted text that begins at the index `start`, and returns it with the index after its
 * closing quote. Returns undefined if no complete quoted text begins there.
 */
function quoted(line: string, start: number): { text: string; end: number } | undefined {
  const end = endOfQuoted(line, start);
  if (end === undefined) return undefined;

  const text = line.slice(start + 1, end - 1);
  return { text: text.includes('\\') ? unescaped(text) : text, end };
}

/** Like {@link quoted}, but returns only the index. */
function endOfQuoted(line: string, start: number): number | undefined {
  // Reading beyond the ends of a string would slow down the code that V8 generates.
  if (start < 0 || start >= line.length || line[start] !== '"') return undefined;

  let close = line.indexOf('"', start + 1);
  while (close !== -1 && isEscaped(line, close)) close = line.indexOf('"', close + 1);
  return close === -1 ? undefined : close + 1;
}

/** Whether an odd number of backslashes precedes the index. */
function isEscaped(line: string, index: number): boolean {
  let first = index;
  while (line[first - 1] === '\\') first -= 1;
  return (index - first) % 2 === 1;
}

/** Decodes the `\xHH` of nginx and Apache, and removes the backslash of other escapes. */
function unescaped(text: string): string {
  return text.replace(
    /\\(?:x([0-9A-Fa-f]{2})|(.))/g,
    (_, hex: string | undefined, character: string | undefined) =>
      hex === undefined ? (character ?? '') : String.fromCharCode(Number.parseInt(hex, 16)),
  );
}
