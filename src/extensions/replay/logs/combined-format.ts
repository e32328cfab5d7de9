/** Parses a line in the common or combined log format of Apache, nginx and Traefik. */
import { canonicalIp } from '../../../base/network/ip-address.ts';
import { normalizeHost } from '../../../request/host.ts';
import type { LogEntry, ParsedLine } from './log-entry.ts';
import { isLoggedValue, NO_NAMES } from './log-entry.ts';
import { parseLogTime } from './log-time.ts';

/** The headers of the combined format. */
const COMBINED: ReadonlySet<string> = new Set(['referer', 'user-agent']);
const WITH_FORWARDED: ReadonlySet<string> = new Set([...COMBINED, 'x-forwarded-for']);
const REQUEST_LINE = /^([!#$%&'*+.^_`|~0-9A-Za-z-]+) (\S+)(?: HTTP\/\d(?:\.\d)?)?$/;
/** X-Forwarded-For, which nginx appends by default. */
const ADDRESSES = /^(?:-|[0-9a-fA-F.:,[\] ]+)$/;
/** Traefik's common format ends with the duration. */
const DURATION = / (\d{1,9})ms\s*$/;
/** The number of characters of an invalid value that an error message quotes. */
const MAX_QUOTED = 40;

/**
 * Parses `ADDRESS - USER [TIME] "METHOD TARGET HTTP/1.1" STATUS BYTES "REFERER" "USER AGENT"`.
 * The last two fields may be missing, more fields may follow, and `VHOST:PORT` may come first.
 */
export function parseCombinedLine(line: string): ParsedLine {
  const open = line.indexOf(' [');
  const close = line.indexOf('] "', open);
  if (open === -1 || close === -1) return { error: 'unknown format' };

  // After a virtual host, the address is the second word. The user's name, at the end, may contain
  // spaces.
  const first = line.slice(0, line.indexOf(' '));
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
  const requestLine = REQUEST_LINE.exec(request.text);
  const method = requestLine?.[1];
  const target = requestLine?.[2];
  if (method === undefined || target === undefined) {
    return { error: `invalid request: "${request.text.slice(0, MAX_QUOTED)}"` };
  }

  const rest = line.slice(request.end);
  const duration = rest.includes('ms') ? DURATION.exec(rest)?.[1] : undefined;
  const status = /^ (\d{3})\b/.exec(rest)?.[1];
  const { headers, known } = headersAfter(line, request.end);
  return {
    entry: {
      atMs: time.ms,
      wholeSecond: time.wholeSecond,
      durationMs: duration === undefined ? undefined : Number(duration),
      client,
      method: method.toUpperCase(),
      target,
      host: address === undefined ? first : undefined,
      status: status === undefined ? undefined : Number(status),
      headers,
      known,
      masked: NO_NAMES,
      hasQuery: true,
    },
  };
}

/** Reads the headers from the quoted fields that follow the index `start`. */
function headersAfter(line: string, start: number): Pick<LogEntry, 'headers' | 'known'> {
  const referer = quoted(line, line.indexOf('"', start));
  const agent = referer && quoted(line, referer.end + 1);
  const headers: Record<string, string> = {};
  if (referer === undefined || agent === undefined) return { headers, known: NO_NAMES };

  if (isLoggedValue(referer.text)) headers['referer'] = referer.text;
  if (isLoggedValue(agent.text)) headers['user-agent'] = agent.text;

  const extra = quoted(line, agent.end + 1)?.text;
  if (extra === undefined || !ADDRESSES.test(extra)) return { headers, known: COMBINED };
  if (isLoggedValue(extra)) headers['x-forwarded-for'] = extra;
  return { headers, known: WITH_FORWARDED };
}

/**
 * Reads the quoted text that begins at the index `start`, and returns it with the index after its
 * closing quote. Returns undefined if no complete quoted text begins there.
 */
function quoted(line: string, start: number): { text: string; end: number } | undefined {
  // Reading beyond the ends of a string would slow down the code that V8 generates.
  if (start < 0 || start >= line.length || line[start] !== '"') return undefined;

  // Fast path: most fields have no escapes.
  const close = line.indexOf('"', start + 1);
  if (close === -1) return undefined;
  const text = line.slice(start + 1, close);
  if (!text.includes('\\')) return { text, end: close + 1 };

  for (let i = start + 1; i < line.length; i++) {
    if (line[i] === '\\') i += 1;
    else if (line[i] === '"') return { text: unescaped(line.slice(start + 1, i)), end: i + 1 };
  }
  return undefined;
}

/** Decodes the `\xHH` of nginx and Apache, and removes the backslash of other escapes. */
function unescaped(text: string): string {
  return text.replace(
    /\\(?:x([0-9A-Fa-f]{2})|(.))/g,
    (_, hex: string | undefined, character: string | undefined) =>
      hex === undefined ? (character ?? '') : String.fromCharCode(Number.parseInt(hex, 16)),
  );
}
