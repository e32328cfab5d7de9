/** The messages of Envoy's rate limit protocol (`envoy/service/ratelimit/v3/rls.proto`), in protobuf and JSON. */
import { Buffer } from 'node:buffer';
import type { RateLimit } from '../../config/limit-tree.ts';
import { UNITS } from '../../config/limit-tree.ts';
import {
  countFields,
  integerField,
  integerOf,
  messageField,
  messagesOf,
  textField,
  textOf,
} from '../../core/protobuf.ts';

const CODES = ['UNKNOWN', 'OK', 'OVER_LIMIT'];
const PAIR = ['key', 'value'];
/** The fields of messages in the order of their numbers. Messages are named after the field that contains them. */
const FIELDS: Readonly<Record<string, readonly string[]>> = {
  request: ['domain', 'descriptors', 'hits'],
  ...{ descriptors: ['entries', 'limit', 'hitsAddend', 'isNegativeHits'], entries: PAIR, hitsAddend: ['value'] },
  limit: ['requestsPerUnit', 'unit'],
  response: ['overallCode', 'statuses', 'responseHeadersToAdd'],
  statuses: ['code', 'currentLimit', 'limitRemaining', 'durationUntilReset', 'quota', 'shadowOverLimit'],
  currentLimit: ['requestsPerUnit', 'unit', 'name', 'unitMultiplier'],
  ...{ unitMultiplier: ['value'], durationUntilReset: ['seconds'], responseHeadersToAdd: PAIR },
};

/** Envoy sends one descriptor for each rule of a route. Counting this many takes 20 to 50 ms. */
const MAX_DESCRIPTORS = 1_000;
/** The maximum for a whole request. An entry has three fields: itself, its key and its value. */
const MAX_FIELDS = 32_000;

/** The request may be valid, but reading and counting it would block the event loop. */
export class TooLargeError extends Error {}

const TOO_MANY_DESCRIPTORS = `the call has more than ${MAX_DESCRIPTORS} descriptors`;
const TOO_MANY_FIELDS = `the call has more than ${MAX_FIELDS} fields`;

/** Counts the fields of one request, before they are read. */
class FieldBudget {
  #left = MAX_FIELDS;

  /** Returns the message. Throws a TooLargeError if its fields exceed what is left. */
  admit(message: Buffer): Buffer {
    this.#left -= countFields(message, this.#left + 1);
    if (this.#left < 0) throw new TooLargeError(TOO_MANY_FIELDS);
    return message;
  }
}

export type RateLimitRequest = ReturnType<typeof readRequest>;

/**
 * @throws RangeError if the request is invalid
 * @throws TooLargeError
 */
export function readRequest(request: Buffer) {
  const budget = new FieldBudget();
  const descriptors = messagesOf(budget.admit(request), 2);
  if (descriptors.length > MAX_DESCRIPTORS) throw new TooLargeError(TOO_MANY_DESCRIPTORS);

  return {
    domain: textOf(request, 1),
    descriptors: descriptors.map((descriptor) => readDescriptor(descriptor, budget)),
    hits: integerOf(request, 3),
  };
}

function readDescriptor(descriptor: Buffer, budget: FieldBudget) {
  const entries = messagesOf(budget.admit(descriptor), 1);
  const [limit] = messagesOf(descriptor, 2);
  const [hits] = messagesOf(descriptor, 3);
  return {
    entries: entries.map((entry) => readEntry(budget.admit(entry))),
    /** Replaces the limit of the configuration. */
    limit: limit && readLimit(budget.admit(limit)),
    /** Replaces the units of the request. */
    hits: hits && integerOf(budget.admit(hits), 1),
    isRefund: integerOf(descriptor, 4) === 1,
  };
}

function readEntry(entry: Buffer) {
  return { key: textOf(entry, 1), value: textOf(entry, 2) };
}

function readLimit(limit: Buffer): RateLimit {
  const unit = integerOf(limit, 2);
  if (unit === 0 || unit >= UNITS.length) throw new RangeError('the limit of a descriptor has no valid unit');
  return { units: integerOf(limit, 1), unit, multiplier: 1, isUnlimited: false, name: '', replaces: [] };
}

/**
 * @param type a key of {@link FIELDS} @param message its fields, or the number in its only field
 * @throws RangeError for an unknown field
 */
export function writeMessage(type: string, message: unknown): string {
  if (typeof message === 'number') return integerField(1, message);
  return Object.entries(message as object).reduce((text, [name, value]) => {
    const field = (FIELDS[type] ?? []).indexOf(name) + 1;
    if (field === 0) throw new RangeError(`unknown field ${name}`);
    return text + writeField(field, name, value);
  }, '');
}

function writeField(field: number, name: string, value: unknown): string {
  if (value === undefined) return '';
  if (Array.isArray(value)) return value.reduce((text, each) => text + writeField(field, name, each), '');
  if (name in FIELDS) return messageField(field, writeMessage(name, value));
  return typeof value === 'string' ? textField(field, value) : integerField(field, Number(value));
}

/**
 * Converts a request from JSON to protobuf.
 * @throws SyntaxError, TypeError or RangeError if the request is invalid
 * @throws TooLargeError
 */
export function requestFromJson(json: Buffer): Buffer {
  if (countJsonValues(json) > MAX_FIELDS) throw new TooLargeError(TOO_MANY_FIELDS);

  const fields = normalize('request', JSON.parse(json.toString()));
  if (!(fields instanceof Object)) throw new TypeError('the request must be an object');

  const { hitsAddend, ...request } = { hitsAddend: undefined, ...fields };
  if ('hits' in request) throw new RangeError('unknown field hits');
  return Buffer.from(writeMessage('request', { ...request, hits: hitsAddend }), 'latin1');
}

const [QUOTE, BACKSLASH, COMMA, OPEN_OBJECT, OPEN_ARRAY] = Buffer.from('"\\,{[');

/** Estimates the work of parsing. Each nested value follows a comma or a bracket. */
function countJsonValues(json: Buffer): number {
  let count = 0;
  let isInString = false;
  for (let at = 0; at < json.length && count <= MAX_FIELDS; at++) {
    const byte = json[at];
    if (byte === QUOTE) isInString = !isInString;
    else if (isInString && byte === BACKSLASH) at++;
    else if (isInString) continue;
    else if (byte === COMMA || byte === OPEN_OBJECT || byte === OPEN_ARRAY) count++;
  }
  return count;
}

const NUMBERS = ['hitsAddend', 'requestsPerUnit', 'unit'];
/** A request in JSON may also spell its fields in snake case, as the `.proto` file does. */
const CAMEL_CASE = new Map([
  ['hits_addend', 'hitsAddend'],
  ['requests_per_unit', 'requestsPerUnit'],
  ['is_negative_hits', 'isNegativeHits'],
]);

/** Converts the value of the JSON field `name` to what {@link writeMessage} expects. */
function normalize(name: string, value: unknown): unknown {
  if (name === 'unit' && typeof value === 'string') return Math.max(0, UNITS.indexOf(value));
  if (NUMBERS.includes(name)) {
    const number = Number(value);
    if (Number.isSafeInteger(number) && number >= 0) return number;
    throw new RangeError(`${name} must be a whole number`);
  }
  if (Array.isArray(value)) return value.map((each) => normalize(name, each));
  if (typeof value !== 'object' || value === null) return value;

  const fields = Object.entries(value).map(([written, content]) => {
    const field = CAMEL_CASE.get(written) ?? written;
    return [field, normalize(field, content)];
  });
  return Object.fromEntries(fields);
}

export function responseAsJson(response: object): string {
  return JSON.stringify(response, (name, value) => {
    if (name === 'code' || name === 'overallCode') return CODES[value];
    if (name === 'unit') return UNITS[value];
    if (name === 'durationUntilReset') return `${value}s`;
    // Default values are left out.
    return !value || value.length === 0 ? undefined : value;
  });
}
