/** Reads and writes the header fields `traceparent` and `tracestate`, and generates their IDs. */
import assert from 'node:assert/strict';
import type { Random } from '../../base/random.ts';
import { detached } from '../../base/text/detached.ts';
import { withoutBlanks } from '../../http/characters.ts';

/** The span of the caller, as in W3C Trace Context (https://www.w3.org/TR/trace-context/). */
export interface TraceContext {
  readonly traceId: string;
  readonly spanId: string;
  readonly sampled: boolean;
  /** Whether the caller states that the trace ID is random, so that samplers can rely on it. */
  readonly hasRandomId: boolean;
  /** The value of `tracestate`, which has data of tracing systems and is passed on unchanged. */
  readonly state: string | undefined;
}

/** Later versions than 00 may have more fields. */
const TRACEPARENT = /^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/;
/** The length of the four known fields, and of the dash that starts any additional fields. */
const KNOWN_PARENT_LENGTH = 56;
const INVALID_VERSION = 'ff';
const TRACE_ID_DIGITS = 32;
const SPAN_ID_DIGITS = 16;
const NO_TRACE = '0'.repeat(TRACE_ID_DIGITS);
const NO_SPAN = '0'.repeat(SPAN_ID_DIGITS);
const SAMPLED_FLAG = 0b01;
/** Level 2 of the standard defines this flag, which must stay with its trace ID. */
const RANDOM_ID_FLAG = 0b10;

const MAX_STATE_MEMBERS = 32;
/** The standard asks for at least 512 characters. */
const MAX_STATE_LENGTH = 4_096;
const STATE_KEY = /[a-z0-9][a-z0-9_\-*/@]{0,255}/;
/** A value is printable, has neither comma nor equals sign, and does not end in a space. */
const STATE_VALUE = /[\x20-\x2b\x2d-\x3c\x3e-\x7e]{0,255}[\x21-\x2b\x2d-\x3c\x3e-\x7e]/;
const STATE_MEMBER = new RegExp(`^${STATE_KEY.source}=${STATE_VALUE.source}$`);

/**
 * Returns the context of the caller, or undefined if the request has no valid context. A new trace
 * then starts here.
 *
 * @param fields the header fields of the request, as alternating names and values
 */
export function readTraceContext(fields: readonly string[]): TraceContext | undefined {
  let parent: string | undefined;
  let state: string | undefined;
  for (let i = 0; i + 1 < fields.length; i += 2) {
    const name = fields[i];
    const value = fields[i + 1];
    if (isNamed(name, 'traceparent')) {
      // Two parents are ambiguous.
      if (parent !== undefined) return undefined;
      parent = value;
    } else if (isNamed(name, 'tracestate')) {
      state = state === undefined ? value : `${state},${value}`;
    }
  }
  if (parent === undefined) return undefined;
  // A trace can outlive its request, and must not keep the whole header in memory.
  return parseContext(detached(parent.slice(0, KNOWN_PARENT_LENGTH)), state && detached(state));
}

/** Compares the length first, so that most names need no conversion to lower case. */
function isNamed(name: string | undefined, lowerCase: string): boolean {
  return name?.length === lowerCase.length && name.toLowerCase() === lowerCase;
}

function parseContext(parent: string, state: string | undefined): TraceContext | undefined {
  const match = TRACEPARENT.exec(parent);
  if (match === null) return undefined;

  const [, version, traceId, spanId, flags, laterFields] = match;
  assert(traceId && spanId && flags, 'these groups of the pattern are not optional');
  if (version === INVALID_VERSION) return undefined;
  if (version === '00' && laterFields !== undefined) return undefined;
  if (traceId === NO_TRACE || spanId === NO_SPAN) return undefined;

  const bits = Number.parseInt(flags, 16);
  return {
    traceId,
    spanId,
    sampled: (bits & SAMPLED_FLAG) !== 0,
    hasRandomId: (bits & RANDOM_ID_FLAG) !== 0,
    state: state === undefined ? undefined : validState(state),
  };
}

/**
 * Returns the header fields that pass a context on, as alternating names and values. Unknown flags
 * of the caller are cleared, as the standard requires.
 */
export function traceFields(
  traceId: string,
  spanId: string,
  sampled: boolean,
  caller: TraceContext | undefined,
): string[] {
  const flags = (sampled ? SAMPLED_FLAG : 0) | (caller?.hasRandomId ? RANDOM_ID_FLAG : 0);
  const parent = `00-${traceId}-${spanId}-0${flags}`;
  const state = caller?.state;
  return state === undefined
    ? ['traceparent', parent]
    : ['traceparent', parent, 'tracestate', state];
}

/**
 * Returns the list in `tracestate` without spaces and empty members, or `undefined` if any part is
 * invalid. The trace then continues without the list.
 */
function validState(state: string): string | undefined {
  if (state.length > MAX_STATE_LENGTH) return undefined;
  const members = state
    .split(',')
    .map((member) => withoutBlanks(member))
    .filter((member) => member !== '');
  if (members.length === 0 || members.length > MAX_STATE_MEMBERS) return undefined;
  return members.every((member) => STATE_MEMBER.test(member)) ? members.join(',') : undefined;
}

/** Random bytes are generated in blocks, because a few bytes cost nearly as much as a block. */
const BLOCK_BYTES = 1_024;

/** Generates random ids of traces and spans, in hexadecimal. */
export class Ids {
  readonly #random: Random;
  #digits = '';
  #usedDigits = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  /** Returns a new trace ID. */
  trace(): string {
    return this.#take(TRACE_ID_DIGITS);
  }

  /** Returns a new span ID. */
  span(): string {
    return this.#take(SPAN_ID_DIGITS);
  }

  #take(count: number): string {
    if (this.#usedDigits + count > this.#digits.length) {
      this.#digits = this.#random.hex(BLOCK_BYTES);
      this.#usedDigits = 0;
    }
    this.#usedDigits += count;
    return this.#digits.slice(this.#usedDigits - count, this.#usedDigits);
  }
}
