import type { Random } from '../../core/random.ts';

/** The span of the caller, as in W3C Trace Context (https://www.w3.org/TR/trace-context/). */
export interface TraceContext {
  readonly traceId: string;
  readonly spanId: string;
  readonly sampled: boolean;
  /** `tracestate`: data of tracing systems, passed on unchanged. */
  readonly state: string | undefined;
}

/** Later versions than 00 may have more fields. */
const TRACEPARENT = /^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/;
const NO_TRACE = '0'.repeat(32);
const NO_SPAN = '0'.repeat(16);
const SAMPLED = 1;

const MAX_STATE_MEMBERS = 32;
/** The standard asks for at least 512 characters. */
const MAX_STATE = 4_096;
/**
 * `key=value`. The value is printable, without comma and equals sign, and does not end in a space.
 */
const STATE_MEMBER =
  /^[a-z0-9][a-z0-9_\-*/@]{0,255}=[\x20-\x2b\x2d-\x3c\x3e-\x7e]{0,255}[\x21-\x2b\x2d-\x3c\x3e-\x7e]$/;

/**
 * Returns undefined if the request has no valid context: then a new trace starts here.
 * @param fields of the request, flat
 */
export function readTraceContext(fields: readonly string[]): TraceContext | undefined {
  let parent: string | undefined;
  let state: string | undefined;
  for (let i = 0; i + 1 < fields.length; i += 2) {
    const name = fields[i] ?? '';
    if (name.length === 11 && name.toLowerCase() === 'traceparent') {
      // Two parents are ambiguous.
      if (parent !== undefined) return undefined;
      parent = fields[i + 1] ?? '';
    } else if (name.length === 10 && name.toLowerCase() === 'tracestate') {
      const value = fields[i + 1] ?? '';
      state = state === undefined ? value : `${state},${value}`;
    }
  }
  if (parent === undefined) return undefined;
  const match = TRACEPARENT.exec(parent);
  if (match === null) return undefined;
  const [, version = '', traceId = '', spanId = '', flags = '', more] = match;
  if (version === 'ff' || (version === '00' && more !== undefined)) return undefined;
  if (traceId === NO_TRACE || spanId === NO_SPAN) return undefined;
  const sampled = (Number.parseInt(flags, 16) & SAMPLED) === SAMPLED;
  return { traceId, spanId, sampled, state: state === undefined ? undefined : validState(state) };
}

/** The context to send, as flat fields. */
export function traceFields(
  traceId: string,
  spanId: string,
  sampled: boolean,
  state: string | undefined,
): string[] {
  const parent = `00-${traceId}-${spanId}-${sampled ? '01' : '00'}`;
  return state === undefined
    ? ['traceparent', parent]
    : ['traceparent', parent, 'tracestate', state];
}

/** Returns undefined if any part of the list is invalid. The trace continues without it. */
function validState(state: string): string | undefined {
  if (state.length > MAX_STATE) return undefined;
  const members = state
    .split(',')
    .map((member) => member.replace(/^[ \t]+|[ \t]+$/g, ''))
    .filter((member) => member !== '');
  if (members.length === 0 || members.length > MAX_STATE_MEMBERS) return undefined;
  return members.every((member) => STATE_MEMBER.test(member)) ? members.join(',') : undefined;
}

/** Random bytes are generated in blocks, because a few cost nearly as much. */
const BLOCK_BYTES = 1_024;

/** Generates random ids of traces and spans, in hexadecimal. */
export class Ids {
  readonly #random: Random;
  #digits = '';
  #at = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  trace(): string {
    return this.#take(32);
  }

  span(): string {
    return this.#take(16);
  }

  #take(count: number): string {
    if (this.#at + count > this.#digits.length) {
      this.#digits = this.#random.hex(BLOCK_BYTES);
      this.#at = 0;
    }
    this.#at += count;
    return this.#digits.slice(this.#at - count, this.#at);
  }
}
