/**
 * Parses a line of an access log: the common and combined formats of Apache and nginx, and JSON as
 * written by Sluice, nginx, Caddy, Traefik and Envoy.
 */
import { canonicalIp } from '../core/ip-address.ts';

/** A request as an access log describes it. Values that the log does not contain are undefined. */
export interface LogEntry {
  /**
   * Unix milliseconds: when the request began, or when it was logged if its duration is unknown.
   */
  readonly atMs: number;
  /** The log has no fractions of a second. */
  readonly wholeSecond: boolean;
  readonly durationMs: number | undefined;
  /** Address of the connection, in canonical spelling. */
  readonly client: string;
  readonly method: string;
  /** Path and query, as sent. */
  readonly target: string;
  readonly host: string | undefined;
  readonly status: number | undefined;
  /** Names in lower case. */
  readonly headers: Readonly<Record<string, string>>;
  /** Headers that the log contains if a request has them; `all`: all except those in `masked`. */
  readonly known: 'all' | ReadonlySet<string>;
  /** Headers whose value the log hides. */
  readonly masked: ReadonlySet<string>;
  /** False if the log drops the query. */
  readonly hasQuery: boolean;
}

/** A request, why the line cannot be read as one, or `other` for lines that should not be one. */
export type ParsedLine = { readonly entry: LogEntry } | { readonly error: string } | 'other';

/** Parses a line in any of the formats. Never throws. */
export function parseLogLine(line: string): ParsedLine {
  const text = line.trim();
  if (text === '' || text.startsWith('#')) return 'other';
  return text.startsWith('{') ? parseJsonLine(text) : parseCombinedLine(text);
}

/** Whether the log would contain this header and its value if the request had it. */
export function knowsHeader({ known, masked }: LogEntry, name: string): boolean {
  return (known === 'all' || known.has(name)) && !masked.has(name);
}

export const NO_NAMES: ReadonlySet<string> = new Set();
/** In the order in which they follow the request. */
const COMBINED: ReadonlySet<string> = new Set(['referer', 'user-agent']);
const WITH_FORWARDED: ReadonlySet<string> = new Set([...COMBINED, 'x-forwarded-for']);
const REQUEST_LINE = /^([!#$%&'*+.^_`|~0-9A-Za-z-]+) (\S+)(?: HTTP\/\d(?:\.\d)?)?$/;
/** X-Forwarded-For, which nginx appends by default. */
const ADDRESSES = /^(?:-|[0-9a-fA-F.:,[\] ]+)$/;
/** Traefik's common format ends with the duration. */
const DURATION = / (\d{1,9})ms\s*$/;

/**
 * `ADDRESS - USER [TIME] "METHOD TARGET HTTP/1.1" STATUS BYTES "REFERER" "USER AGENT"`, also
 * without the last two, with more after them, and with `VHOST:PORT` before them.
 */
function parseCombinedLine(line: string): ParsedLine {
  const open = line.indexOf(' [');
  const close = line.indexOf('] "', open);
  if (open === -1 || close === -1)
    return { error: 'neither JSON nor the combined format: [time] "request" is missing' };
  // After a virtual host, the address is the second word. The user's name, at the end, may contain
  // spaces.
  const [first = '', second = ''] = line.slice(0, open).split(' ', 2);
  const address = canonicalIp(first);
  const client = address ?? canonicalIp(second);
  if (client === undefined) return { error: 'no client address at the start' };
  const time = parseLogTime(line.slice(open + 2, close));
  if (time === undefined)
    return { error: `invalid time: [${line.slice(open + 2, close).slice(0, 40)}]` };
  const request = quoted(line, close + 2);
  if (request === undefined) return { error: 'unterminated "request"' };
  const [, method, target] = REQUEST_LINE.exec(request.text) ?? [];
  if (method === undefined || target === undefined) {
    return { error: `invalid request: "${request.text.slice(0, 40)}"` };
  }
  const rest = line.slice(request.end);
  const duration = DURATION.exec(rest)?.[1];
  const status = /^ (\d{3})\b/.exec(rest)?.[1];
  const values: string[] = [];
  let field = quoted(line, line.indexOf('"', request.end));
  while (field !== undefined && values.length < WITH_FORWARDED.size) {
    values.push(field.text);
    field = quoted(line, field.end + 1);
  }
  const hasForwarded = ADDRESSES.test(values[2] ?? '');
  const known = values.length < COMBINED.size ? NO_NAMES : hasForwarded ? WITH_FORWARDED : COMBINED;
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
      headers: Object.fromEntries(
        Array.from(known, (name, i) => [name, values[i] ?? '']).filter(hasValue),
      ),
      known,
      masked: NO_NAMES,
      hasQuery: true,
    },
  };
}

function hasValue([, value]: readonly string[]): boolean {
  return value !== '' && value !== '-';
}

/** The text between the quote at `start` and the next one without a backslash. */
function quoted(line: string, start: number): { text: string; end: number } | undefined {
  if (start < 0 || line.charCodeAt(start) !== 34) return undefined;
  for (let i = start + 1; i < line.length; i++) {
    const c = line.charCodeAt(i);
    if (c === 92) i += 1;
    else if (c === 34) return { text: unescaped(line.slice(start + 1, i)), end: i + 1 };
  }
  return undefined;
}

/** `\xHH` of nginx and Apache, and C's escapes of Apache. */
function unescaped(text: string): string {
  if (!text.includes('\\')) return text;
  return text.replace(
    /\\(?:x([0-9A-Fa-f]{2})|(.))/g,
    (_, hex: string | undefined, character: string | undefined) =>
      hex === undefined ? (character ?? '') : String.fromCharCode(Number.parseInt(hex, 16)),
  );
}

type Fields = Readonly<Record<string, unknown>>;

/**
 * Fields with the time at which the request began. The others have the time at which it was logged.
 */
const STARTED = ['StartUTC', 'StartLocal', 'start_time'];
/** The most precise first. */
const LOGGED = [
  'msec',
  'ts',
  'time_iso8601',
  'time_local',
  'timestamp',
  '@timestamp',
  'time',
  'datetime',
  'date',
];
const CLIENT = [
  ...['remote_addr', 'remote_ip', 'client_ip', 'client', 'ClientHost', 'ClientAddr', 'clientip'],
  ...['downstream_remote_address', 'remote_address', 'remote', 'ip'],
];
const METHOD = ['request_method', 'method', 'RequestMethod', 'http_method', 'verb'];
const TARGET = ['request_uri', 'RequestPath', 'uri', 'path', 'url'];
const HOST = [
  'http_host',
  'RequestHost',
  'authority',
  ':authority',
  'vhost',
  'server_name',
  'host',
];
const STATUS = ['status', 'DownstreamStatus', 'response_code', 'status_code', 'statusCode'];
const HEADERS = ['request_headers', 'req_headers', 'headers'];
const USUAL: Readonly<Record<string, string>> = {
  user_agent: 'user-agent',
  http_user_agent: 'user-agent',
  referer: 'referer',
  http_referrer: 'referer',
  x_forwarded_for: 'x-forwarded-for',
};
/** What Caddy and Traefik write instead of a hidden value. */
const MASK = /^(?:REDACTED|\[REDACTED\]|<redacted>)$/i;
const JSON_REQUEST_LINE = /^(\S+) (\S+)(?: HTTP\/\S+)?$/;

/** @param line text that begins with `{` */
function parseJsonLine(line: string): ParsedLine {
  let parsed: unknown;
  try {
    parsed = JSON.parse(line);
  } catch {
    return { error: 'invalid JSON' };
  }
  if (!isFields(parsed)) return { error: 'not a JSON object' };
  const inner = parsed['request'];
  const fields = isFields(inner) ? { ...parsed, ...inner, logged: parsed } : parsed;
  const [, lineMethod, lineTarget] =
    typeof inner === 'string' ? (JSON_REQUEST_LINE.exec(inner) ?? []) : [];
  const method = lineMethod ?? textOf(fields, METHOD);
  if (method === undefined && typeof inner !== 'string') return 'other';
  // Sluice rejected the request before any limit. With another configuration, there may be a route.
  const { route, error } = parsed;
  if (route === '' && error !== undefined && error !== 'no_route') return 'other';
  const target = lineTarget ?? targetOf(fields);
  if (method === undefined || target === undefined) return { error: 'method or path is missing' };
  const client = clientOf(fields);
  if (client === undefined)
    return {
      error: `client address is missing (known fields: ${CLIENT.slice(0, 5).join(', ')}, …)`,
    };
  const started = timeOf(fields, STARTED);
  const time = started ?? timeOf(fields, LOGGED);
  if (time === undefined)
    return { error: 'time is missing (known fields: time, ts, msec, timestamp, StartUTC, …)' };
  const durationMs = durationOf(fields, parsed !== fields);
  const { headers, known, masked } = headersOf(fields);
  const isSluiceLog =
    typeof parsed['outcome'] === 'string' && typeof parsed['durationMs'] === 'number';
  // A time in whole seconds is not precise enough to subtract milliseconds from it.
  const back = started === undefined && !time.wholeSecond ? (durationMs ?? 0) : 0;
  return {
    entry: {
      atMs: time.ms - back,
      wholeSecond: time.wholeSecond,
      durationMs,
      client,
      method: method.toUpperCase(),
      // As bytes, like the gateway.
      target: Buffer.from(target).toString('latin1'),
      host: hostOf(fields),
      status: Number(textOf(fields, STATUS)) || undefined,
      headers,
      known,
      masked,
      // Sluice logs paths without their queries.
      hasQuery: !isSluiceLog,
    },
  };
}

function isFields(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** The first field with a value, as text. */
function textOf(fields: Fields, names: readonly string[]): string | undefined {
  for (const name of names) {
    const value = fields[name];
    const text = typeof value === 'number' ? String(value) : value;
    if (typeof text === 'string' && text !== '' && text !== '-') return text;
  }
  return undefined;
}

function timeOf(fields: Fields, names: readonly string[]): LogTime | undefined {
  for (const name of names) {
    const value = fields[name];
    const time =
      typeof value === 'number'
        ? logTimeOf(value)
        : typeof value === 'string'
          ? parseLogTime(value)
          : undefined;
    if (time !== undefined) return time;
  }
  return undefined;
}

/** Path and query, or an absolute URL. */
function targetOf(fields: Fields): string | undefined {
  const target = textOf(fields, TARGET);
  if (target === undefined) return undefined;
  if (!target.startsWith('/') && target !== '*' && !/^https?:\/\//i.test(target)) return undefined;
  const query = target.includes('?')
    ? undefined
    : textOf(fields, ['args', 'query_string', 'query']);
  return query === undefined ? target : `${target}?${query.replace(/^\?/, '')}`;
}

function clientOf(fields: Fields): string | undefined {
  for (const name of CLIENT) {
    const text = textOf(fields, [name]);
    if (text === undefined) continue;
    // `1.2.3.4:5678`, `[::1]:5678`
    const bare =
      /^\[(.+)\](?::\d+)?$/.exec(text)?.[1] ??
      (/^[\d.]+:\d+$/.test(text) ? text.slice(0, text.indexOf(':')) : text);
    const address = canonicalIp(bare);
    if (address !== undefined) return address;
  }
  return undefined;
}

/**
 * Log shippers write an object about the machine to `host`, which is not the host of the request.
 */
function hostOf(fields: Fields): string | undefined {
  const host = textOf(fields, HOST);
  return host === '_' ? undefined : host;
}

/** @param isCaddy whether the request is an object of its own */
function durationOf(fields: Fields, isCaddy: boolean): number | undefined {
  const read = (name: string, unitMs: number): number | undefined => {
    const value = fields[name];
    const number = typeof value === 'string' && /^\d+(\.\d+)?$/.test(value) ? Number(value) : value;
    return typeof number === 'number' && Number.isFinite(number) && number >= 0
      ? number * unitMs
      : undefined;
  };
  return (
    read('durationMs', 1) ??
    read('duration_ms', 1) ??
    read('request_time', 1_000) ??
    read('Duration', 1e-6) ??
    // Caddy writes seconds, Envoy (which has a start_time) milliseconds. Of other servers, the unit
    // is unknown.
    (isCaddy
      ? read('duration', 1_000)
      : Object.hasOwn(fields, 'start_time')
        ? read('duration', 1)
        : undefined)
  );
}

function headersOf(fields: Fields): Pick<LogEntry, 'headers' | 'known' | 'masked'> {
  const headers: Record<string, string> = {};
  const known = new Set<string>();
  const masked = new Set<string>();
  const put = (name: string, value: unknown): void => {
    known.add(name);
    const text = Array.isArray(value)
      ? value.filter((each) => typeof each === 'string').join(', ')
      : value;
    if (typeof text !== 'string' || text === '' || text === '-') return;
    if (MASK.test(text)) masked.add(name);
    else headers[name] = text;
  };
  for (const [name, value] of Object.entries(fields)) {
    const usual = Object.hasOwn(USUAL, name) ? USUAL[name] : undefined;
    if (usual !== undefined) put(usual, value);
    else if (name.startsWith('http_') && !METHOD.includes(name))
      put(name.slice(5).replaceAll('_', '-').toLowerCase(), value);
    else if (/^request_[A-Z]/.test(name)) put(name.slice(8).toLowerCase(), value);
  }
  const whole = HEADERS.map((name) => fields[name]).find(isFields);
  for (const [name, value] of Object.entries(whole ?? {})) put(name.toLowerCase(), value);
  return { headers, known: whole === undefined ? known : 'all', masked };
}

export interface LogTime {
  /** Unix milliseconds, with fraction. */
  readonly ms: number;
  readonly wholeSecond: boolean;
}

const MONTHS = ['Jan', 'Feb', 'Mar', 'Apr', 'May', 'Jun', 'Jul', 'Aug', 'Sep', 'Oct', 'Nov', 'Dec'];
/**
 * `10/Oct/2000:13:55:36 -0700`, as `%t` of Apache and `$time_local` of nginx; some add a fraction
 * of the second.
 */
const CLF =
  /^(\d{2})\/([A-Z][a-z]{2})\/(\d{4}):(\d{2}):(\d{2}):(\d{2})(\.\d{1,9})? ([+-])(\d{2})(\d{2})$/;
const ISO =
  /^(\d{4}-\d{2}-\d{2})[T ](\d{2}:\d{2}(?::\d{2})?)([.,]\d{1,9})?\s*(Z|[+-]\d{2}:?\d{2})?$/i;
const NUMBER = /^\d{9,20}(?:\.\d{1,9})?$/;
/**
 * Smaller numbers are seconds, then milliseconds, microseconds and nanoseconds: right for 1973 to
 * 5138.
 */
const SECONDS_BELOW = 1e11;

/** The last result, because many lines have the same time. */
let last: { readonly text: string; readonly time: LogTime | undefined } = {
  text: '',
  time: undefined,
};

/** Parses a time in any of the formats; without a zone, it is UTC. undefined: it is invalid. */
export function parseLogTime(text: string): LogTime | undefined {
  if (text !== last.text)
    last = { text, time: NUMBER.test(text) ? logTimeOf(Number(text)) : (clf(text) ?? iso(text)) };
  return last.time;
}

/** Converts a number since the Unix epoch. Its size determines the unit. */
export function logTimeOf(value: number): LogTime | undefined {
  if (!Number.isFinite(value) || value <= 0) return undefined;
  let ms = value * 1_000;
  for (let size = SECONDS_BELOW; value >= size; size *= 1_000) ms /= 1_000;
  return { ms, wholeSecond: value < SECONDS_BELOW && Number.isInteger(value) };
}

function clf(text: string): LogTime | undefined {
  const match = CLF.exec(text);
  if (match === null) return undefined;
  const [, day, name = '', year, hour, minute, second, fraction, sign, zoneHours, zoneMinutes] =
    match;
  const month = MONTHS.indexOf(name);
  if (month === -1) return undefined;
  const local = Date.UTC(
    Number(year),
    month,
    Number(day),
    Number(hour),
    Number(minute),
    Number(second),
  );
  const zone = (Number(zoneHours) * 60 + Number(zoneMinutes)) * 60_000 * (sign === '-' ? -1 : 1);
  const ms = local - zone + (fraction === undefined ? 0 : Number(fraction) * 1_000);
  return Number.isFinite(ms) ? { ms, wholeSecond: fraction === undefined } : undefined;
}

function iso(text: string): LogTime | undefined {
  const match = ISO.exec(text);
  if (match === null) return undefined;
  const [, date = '', time = '', fraction, zone = 'Z'] = match;
  const whole = Date.parse(`${date}T${time}${zone.toUpperCase()}`);
  if (!Number.isFinite(whole)) return undefined;
  const ms = fraction === undefined ? 0 : Number(`0.${fraction.slice(1)}`) * 1_000;
  return { ms: whole + ms, wholeSecond: fraction === undefined };
}
