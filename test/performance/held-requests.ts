/** The requests of `retained-memory.system-test.ts`: known expensive ones, and drawn ones. */
import fc from 'fast-check';
import {
  END_HEADERS,
  END_STREAM,
  FRAMES,
  frame,
  headerBlock,
  PREFACE,
  uint32,
} from '../support/clients/raw-http2.ts';
import { chosenSeed, randomRuns } from '../support/inputs/random-runs.ts';

export type Version = 'HTTP/1.1' | 'HTTP/2';

/** Describes a request. Lists of fields have alternating names and values. */
export interface Shape {
  readonly name: string;
  readonly method?: string;
  readonly target?: string;
  readonly fields?: readonly string[];
  readonly body?: string;
  /** The size of the DATA frames of the body. */
  readonly frameBytes?: number;
  /** Whether the fields enter the HPACK table. */
  readonly isIndexed?: boolean;
  readonly only?: Version;
}

const MAX_FRAME_BYTES = 16_384;
const INITIAL_WINDOW_SETTING = '\0\x04';
const LITERAL_TO_INDEX = '\x40';

function fieldsOf(count: number, field: (index: number) => readonly string[]): string[] {
  return Array.from({ length: count }, (_, index) => field(index)).flat();
}

function jsonOf(bytes: number): string {
  return JSON.stringify({ model: 'a', text: 'a'.repeat(bytes) });
}

const KNOWN: readonly Shape[] = [
  { name: 'a plain request' },
  { name: 'many fields', fields: fieldsOf(90, (index) => [`a${index}`, 'b']), isIndexed: true },
  { name: 'many cookies', fields: fieldsOf(400, () => ['cookie', 'a']), only: 'HTTP/2' },
  { name: 'an escaped path', target: `/%2E${'\xff'.repeat(2_000)}` },
  { name: 'an escaped query', target: `/?${'a=\xff&'.repeat(1_500)}` },
  { name: 'a POST', method: 'POST', body: jsonOf(60_000) },
  { name: 'a PUT', method: 'PUT', body: jsonOf(60_000), only: 'HTTP/1.1' },
  { name: 'tiny frames', method: 'POST', body: jsonOf(100), frameBytes: 1, only: 'HTTP/2' },
];

function textOf(parts: readonly string[], maxLength: number): fc.Arbitrary<string> {
  return fc.string({ unit: fc.constantFrom(...parts), maxLength, size: 'max' });
}

const drawnShape = fc
  .record({
    path: textOf(['a', 'B', '/b', '%41', '%7E', '%3b', '\xe4', '.c', '//d'], 1_000),
    query: textOf(['a=', '\xff', '%ff', '&', ';'], 1_000),
    values: fc.array(textOf(['v'], 40), { maxLength: 80, size: 'max' }),
    bodyBytes: fc.option(fc.nat(60_000), { freq: 2 }),
    isIndexed: fc.boolean(),
  })
  .map(({ path, query, values, bodyBytes, isIndexed }) => ({
    target: `/a${path}?${query}`,
    fields: values.flatMap((value, index) => [`x-${index}`, value]),
    isIndexed,
    ...(bodyBytes === null ? {} : { method: 'POST', body: jsonOf(bodyBytes) }),
  }));

/** The requests that are held at every place. */
export const SHAPES: readonly Shape[] = [
  ...KNOWN,
  ...fc
    .sample(drawnShape, { numRuns: randomRuns(10), unbiased: true })
    .map((shape, index) => ({ ...shape, name: `request ${index} of seed ${chosenSeed}` })),
];

/** What a place changes about its requests. */
export interface Additions {
  /** The method of requests whose shape has none. */
  readonly method?: string;
  readonly fields?: readonly string[];
  readonly authority?: string;
  /** The bytes that Sluice may send on an HTTP/2 stream. */
  readonly window?: number;
  /** Whether the client never ends its HTTP/2 stream. */
  readonly staysOpen?: boolean;
  /** What the client sends behind its request. Over HTTP/2, it continues the body. */
  readonly rest?: string;
}

/** Returns all that a client sends on a new connection, as Latin-1 text. */
export function inputOf(version: Version, shape: Shape, additions: Additions): string {
  const { method = additions.method ?? 'GET', target = '/', body = '' } = shape;
  const { authority = 'h' } = additions;
  const fields = [...(shape.fields ?? []), ...(additions.fields ?? [])];
  if (body !== '')
    fields.push('content-type', 'application/json', 'content-length', String(body.length));

  if (version === 'HTTP/1.1') {
    const lines = fields.map((text, index) => (index % 2 === 0 ? `${text}: ` : `${text}\r\n`));
    return `${method} ${target} HTTP/1.1\r\nHost: ${authority}\r\n${lines.join('')}\r\n${body}${additions.rest ?? ''}`;
  }

  let block = headerBlock([':method', method, ':scheme', 'http', ':authority', authority]);
  block += headerBlock([':path', target]);
  for (let i = 0; i < fields.length; i += 2) {
    const literal = headerBlock(fields.slice(i, i + 2));
    block += shape.isIndexed ? LITERAL_TO_INDEX + literal.slice(1) : literal;
  }

  const { window = 65_535, staysOpen = false, rest = '' } = additions;
  const data = body + rest;
  const end = staysOpen ? 0 : END_STREAM;
  let input = PREFACE + frame(FRAMES.settings, 0, 0, INITIAL_WINDOW_SETTING + uint32(window));
  input += frame(FRAMES.headers, END_HEADERS | (data === '' ? end : 0), 1, block);
  const { frameBytes = MAX_FRAME_BYTES } = shape;
  for (let at = 0; at < data.length; at += frameBytes) {
    const isLast = at + frameBytes >= data.length;
    input += frame(FRAMES.data, isLast ? end : 0, 1, data.slice(at, at + frameBytes));
  }
  return input;
}
