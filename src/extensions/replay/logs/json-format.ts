/**
 * Parses a line of an access log in JSON, as Sluice, nginx, Caddy, Traefik and Envoy write it.
 * The names of fields differ between servers, so each value has a list of names, which are tried
 * in order.
 */

import { forwardedAddress } from '../../../request/trusted-proxies.ts';
import { DENIALS_LEFT_OUT } from '../../../telemetry/access-log.ts';
import type { LogEntry, ParsedLine } from './log-entry.ts';
import { isLoggedValue, NO_NAMES } from './log-entry.ts';
import type { LogTime } from './log-time.ts';
import { logTimeOf, parseLogTime } from './log-time.ts';
import { lastForwarded } from './log-values.ts';

type Fields = Readonly<Record<string, unknown>>;

/** The fields with the time at which the request began. */
const START_TIME_FIELDS = ['StartUTC', 'StartLocal', 'start_time'];
/** The fields with the time at which the request was logged, the most precise first. */
const LOG_TIME_FIELDS = [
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
const CLIENT_FIELDS = [
  'remote_addr',
  'remote_ip',
  'client_ip',
  'client',
  'ClientHost',
  'ClientAddr',
  'clientip',
  'downstream_remote_address',
  'remote_address',
  'remote',
  'ip',
];
const METHOD_FIELDS = [
  'request_method',
  'method',
  'RequestMethod',
  'http_method',
  'verb',
  ':method',
];
const TARGET_FIELDS = [
  'request_uri',
  'RequestPath',
  'uri',
  'path',
  'url',
  'request_path',
  ':path',
  'x-envoy-origin-path',
];
const HOST_FIELDS = [
  'http_host',
  'RequestHost',
  'authority',
  ':authority',
  'vhost',
  'server_name',
  'host',
];
const STATUS_FIELDS = ['status', 'DownstreamStatus', 'response_code', 'status_code', 'statusCode'];
const HEADERS_FIELDS = ['request_headers', 'req_headers', 'headers'];
/** The fields that hold a common header under another name. */
const HEADER_OF_FIELD: Readonly<Record<string, string>> = {
  user_agent: 'user-agent',
  'user-agent': 'user-agent',
  http_user_agent: 'user-agent',
  referer: 'referer',
  http_referrer: 'referer',
  x_forwarded_for: 'x-forwarded-for',
  'x-forwarded-for': 'x-forwarded-for',
};
/** What Caddy and Traefik write instead of a hidden value. */
const MASK = /^(?:REDACTED|\[REDACTED\]|<redacted>)$/i;
const JSON_REQUEST_LINE = /^(\S+) (\S+)(?: HTTP\/\S+)?$/;

const NO_CLIENT =
  'client address is missing or invalid ' +
  '(known fields: remote_addr, remote_ip, client_ip, client, ClientHost, …)';
const NO_TIME = 'time is missing or invalid (known fields: time, ts, msec, timestamp, StartUTC, …)';

/** Parses a line that begins with `{`. Never throws. */
export function parseJsonLine(line: string): ParsedLine {
  let parsed: unknown;
  try {
    parsed = JSON.parse(line);
  } catch {
    return { error: 'invalid JSON' };
  }
  if (!isFields(parsed)) return { error: 'not a JSON object' };
  if (wasRejectedBeforeLimits(parsed)) return 'other';
  // The default fields of Envoy do not include the address of the connection.
  return parseLoggedFields(parsed, { needsClient: !isFromEnvoy(parsed) });
}

/**
 * Returns the number of denials that Sluice has left out of its log according to this line, which
 * is 0 for any line but such a summary. Never throws.
 */
export function denialsLeftOutBy(line: string): number {
  if (!line.trimStart().startsWith('{') || !line.includes(DENIALS_LEFT_OUT)) return 0;

  let parsed: unknown;
  try {
    parsed = JSON.parse(line);
  } catch {
    return 0;
  }
  if (!isFields(parsed) || parsed['msg'] !== DENIALS_LEFT_OUT) return 0;
  const { leftOut } = parsed;
  return typeof leftOut === 'number' && leftOut > 0 ? leftOut : 0;
}

function isFromEnvoy(fields: Fields): boolean {
  return Object.hasOwn(fields, 'start_time') || Object.hasOwn(fields, 'response_flags');
}

/**
 * Whether Sluice logged a request that it rejected before any limit applied. A request without a
 * route does not count as such, because another configuration may have a route for it.
 */
function wasRejectedBeforeLimits({ route, error }: Fields): boolean {
  return route === '' && error !== undefined && error !== 'no_route';
}

/**
 * Reads a request from the fields of a line. Unless the format `needsClient`, the last address of
 * X-Forwarded-For replaces a missing client address, and the client may remain unknown.
 */
export function parseLoggedFields(
  logged: Fields,
  { needsClient }: { needsClient: boolean },
): ParsedLine {
  // The field `request` is an object in the logs of Caddy, and the request line in those of nginx.
  const { request } = logged;
  const isCaddy = isFields(request);
  const hasRequestLine = typeof request === 'string';
  const fields = isCaddy ? { ...logged, ...request } : logged;
  const requestLine = hasRequestLine ? JSON_REQUEST_LINE.exec(request) : null;

  const method = requestLine?.[1] ?? textOf(fields, METHOD_FIELDS);
  if (method === undefined && !hasRequestLine) return 'other';
  const target = requestLine?.[2] ?? targetOf(fields);
  if (method === undefined || target === undefined) return { error: 'method or path is missing' };

  const client = clientOf(fields);
  if (client === undefined && needsClient) return { error: NO_CLIENT };

  const durationMs = durationOf(fields, isCaddy);
  const time = startTimeOf(fields, durationMs);
  if (time === undefined) return { error: NO_TIME };

  const { headers, known, masked } = headersOf(fields);
  const isSluiceLog =
    typeof logged['outcome'] === 'string' && typeof logged['durationMs'] === 'number';
  return {
    entry: {
      atMs: time.ms,
      wholeSecond: time.wholeSecond,
      durationMs: withoutWait(durationMs, fields['waitedMs']),
      client: client ?? lastForwarded(headers['x-forwarded-for']),
      method: method.toUpperCase(),
      // The gateway sees a target as bytes, one for each character.
      target: Buffer.from(target).toString('latin1'),
      host: hostOf(fields),
      status: Number(textOf(fields, STATUS_FIELDS)) || undefined,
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

/** Returns the value of the first of the named fields that has one, as text. */
function textOf(fields: Fields, names: readonly string[]): string | undefined {
  for (const name of names) {
    const value = fields[name];
    const text = typeof value === 'number' ? String(value) : value;
    if (typeof text === 'string' && isLoggedValue(text)) return text;
  }
  return undefined;
}

/** Returns when the request began, or when it was logged if its beginning cannot be computed. */
function startTimeOf(fields: Fields, durationMs: number | undefined): LogTime | undefined {
  const started = timeOf(fields, START_TIME_FIELDS);
  if (started !== undefined) return started;

  const logged = timeOf(fields, LOG_TIME_FIELDS);
  // Envoy logs the start, under whatever name.
  if (isFromEnvoy(fields)) return logged;
  // A time in whole seconds is not precise enough to subtract milliseconds from it.
  if (logged === undefined || logged.wholeSecond || durationMs === undefined) return logged;
  return { ms: logged.ms - durationMs, wholeSecond: false };
}

function timeOf(fields: Fields, names: readonly string[]): LogTime | undefined {
  for (const name of names) {
    const value = fields[name];
    if (typeof value !== 'number' && typeof value !== 'string') continue;
    const time = typeof value === 'number' ? logTimeOf(value) : parseLogTime(value);
    if (time !== undefined) return time;
  }
  return undefined;
}

/** Returns the path with its query, or an absolute URL. */
function targetOf(fields: Fields): string | undefined {
  const target = textOf(fields, TARGET_FIELDS);
  if (target === undefined) return undefined;
  if (!target.startsWith('/') && target !== '*' && !/^https?:\/\//i.test(target)) return undefined;
  const query = target.includes('?')
    ? undefined
    : textOf(fields, ['args', 'query_string', 'query']);
  return query === undefined ? target : `${target}?${query.replace(/^\?/, '')}`;
}

function clientOf(fields: Fields): string | undefined {
  for (const name of CLIENT_FIELDS) {
    const text = textOf(fields, [name]);
    if (text === undefined) continue;
    const address = forwardedAddress(text);
    if (address !== undefined) return address;
  }
  return undefined;
}

/**
 * Returns the host of the request. The `server_name` of the default server of nginx is `_`, and log
 * shippers write an object about the machine to `host`; neither is the host of the request.
 */
function hostOf(fields: Fields): string | undefined {
  const host = textOf(fields, HOST_FIELDS);
  return host === '_' ? undefined : host;
}

/** Returns how long the request took, in milliseconds. */
function durationOf(fields: Fields, isCaddy: boolean): number | undefined {
  const read = (name: string, unitMs: number): number | undefined => {
    const value = fields[name];
    const number = typeof value === 'string' && /^\d+(\.\d+)?$/.test(value) ? Number(value) : value;
    return typeof number === 'number' && Number.isFinite(number) && number >= 0
      ? number * unitMs
      : undefined;
  };

  const inKnownUnit =
    read('durationMs', 1) ??
    read('duration_ms', 1) ??
    read('request_time', 1_000) ??
    read('Duration', 1e-6);
  if (inKnownUnit !== undefined) return inKnownUnit;

  // The unit of `duration` depends on the server: Caddy writes seconds, and Envoy milliseconds.
  if (isCaddy) return read('duration', 1_000);
  return isFromEnvoy(fields) ? read('duration', 1) : undefined;
}

/** Subtracts the time in a queue, which Sluice logs, because a replay has queues of its own. */
function withoutWait(durationMs: number | undefined, waitedMs: unknown): number | undefined {
  if (durationMs === undefined || typeof waitedMs !== 'number' || waitedMs < 0) return durationMs;
  return Math.max(0, durationMs - waitedMs);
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
    if (typeof text !== 'string' || !isLoggedValue(text)) return;
    if (MASK.test(text)) masked.add(name);
    else headers[name] = text;
  };

  for (const field of Object.keys(fields)) {
    const name = headerNameOf(field);
    if (name !== undefined) put(name, fields[field]);
  }

  const allHeaders = HEADERS_FIELDS.map((name) => fields[name]).find(isFields);
  if (allHeaders !== undefined) {
    for (const name of Object.keys(allHeaders)) put(name.toLowerCase(), allHeaders[name]);
  }
  return {
    headers,
    known: allHeaders === undefined ? known : 'all',
    // The sorter holds thousands of entries, so they share the empty set.
    masked: masked.size === 0 ? NO_NAMES : masked,
  };
}

/**
 * Returns the name of the header that a field holds, if it holds one. nginx writes
 * `http_x_api_key`, and Traefik writes `request_X-Api-Key`.
 */
function headerNameOf(field: string): string | undefined {
  if (Object.hasOwn(HEADER_OF_FIELD, field)) return HEADER_OF_FIELD[field];
  if (field.startsWith('http_') && !METHOD_FIELDS.includes(field)) {
    return field.slice('http_'.length).replaceAll('_', '-').toLowerCase();
  }
  return /^request_[A-Z]/.test(field) ? field.slice('request_'.length).toLowerCase() : undefined;
}
