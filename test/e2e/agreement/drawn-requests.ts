/** The requests that the agreement test draws. Few values make them meet at the same counters. */
import fc from 'fast-check';
import { sometimes } from './drawn-limits.ts';

/** The request of a client. It reaches Sluice through a trusted proxy. */
export interface ClientRequest {
  readonly ip: string;
  readonly method: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
}

/** A request, and the circumstances in which it is sent. */
export interface RequestStep extends ClientRequest {
  /** The time since the previous response. */
  readonly afterMs: number;
  readonly isRedisDown?: true;
  /** Whether the client repeats the request once, after the `Retry-After` of a 429. */
  readonly retries?: true;
}

/** A request at its time, in milliseconds since the start of the entry point. */
export interface TimedRequest extends ClientRequest {
  readonly atMs: number;
  readonly isRedisDown: boolean;
}

export const TRUSTED_PROXY = '127.0.0.1';
export const HOST = 'example.com';
/** A path with an incomplete escape. The proxy responds with 400 before it asks any limit. */
export const MALFORMED_PATH = '/50%';

const PREFLIGHT_HEADERS = { origin: 'https://a.example', 'access-control-request-method': 'GET' };

/** Draws the first value most of the time, and shrinks to it. */
function mostly<T>(usual: T, percent: number, ...others: T[]): fc.Arbitrary<T> {
  return sometimes(100 - percent, ...others).map((other) => other ?? usual);
}

/** Draws a step. Absent properties are undefined. */
export const drawnSteps: fc.Arbitrary<unknown> = fc
  .record({
    afterMs: mostly(0, 45, 100, 1_000, 4_000, 11_000),
    ip: mostly('192.0.2.1', 65, '192.0.2.2', '192.0.2.3', '2001:db8::1', '2001:db8:0:100::1'),
    method: mostly('GET', 55, 'POST', 'POST', 'POST', 'POST', 'POST', 'OPTIONS'),
    path: mostly('/a', 60, '/b', '/b', '/b', '/b', MALFORMED_PATH),
    headers: fc.record({
      'x-api-key': sometimes(85, 'k1', 'k1', 'k1', 'k2'),
      'x-kind': sometimes(30, 'bot'),
      'user-agent': sometimes(20, 'Mozilla/5.0 (gptbot/1.2)', 'Firefox'),
      'x-cost': sometimes(30, '1', '2', '3', '9', 'invalid'),
      'x-plan': sometimes(20, 'pro'),
    }),
    isRedisDown: sometimes(4, true),
    retries: sometimes(25, true),
  })
  .map((step) => (step.method === 'OPTIONS' ? { ...step, headers: PREFLIGHT_HEADERS } : step));

/** Whether a request is the preflight of a browser, which has counters of its own. */
export function isPreflight({ method }: ClientRequest): boolean {
  return method === 'OPTIONS';
}

/** Returns the header fields with which a request arrives from the trusted proxy. */
export function headersOf({ ip, headers }: ClientRequest): Record<string, string> {
  return { host: HOST, 'x-forwarded-for': ip, ...headers };
}
