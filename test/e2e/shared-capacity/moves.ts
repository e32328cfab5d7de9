/**
 * What a hostile client can do with a request. Each property of a move is drawn on its own, so that
 * the tests also play combinations that nobody has thought of.
 */
import type { Random } from '../../../src/base/random.ts';
import { MIB, MODEL } from './application.ts';

export interface Move {
  readonly protocol: 'HTTP/1.1' | 'HTTP/2';
  /** The number of equal requests that start at once. */
  readonly copies: number;
  readonly method: 'GET' | 'POST' | 'OPTIONS';
  /** All headers except `Content-Length`. */
  readonly headers: Readonly<Record<string, string>>;
  readonly body: PromptBody | undefined;
  /** False: the client does not read from its socket, or keeps its window of HTTP/2 at 0. */
  readonly readsResponse: boolean;
  /** `Infinity`: the client stays until the attack ends. */
  readonly leavesAfterMs: number;
  /** Whether it leaves with a reset of the connection or stream, or closes the connection. */
  readonly resets: boolean;
}

export interface PromptBody {
  /** The fields of the JSON besides the prompt. */
  readonly fields: object;
  readonly promptBytes: number;
  readonly isMalformed: boolean;
  /** `Content-Length`: the true length, none at all, or a number of bytes that never arrive. */
  readonly length: 'exact' | 'unknown' | { readonly extraBytes: number };
  readonly upload: 'all' | 'half' | 'nothing' | 'drip';
}

/** An API key, and the header that the configuration expects it in. */
export interface Credential {
  readonly header: 'authorization' | 'x-api-key';
  readonly key: string;
}

export const PREFLIGHT_HEADERS = {
  origin: 'https://app.example',
  'access-control-request-method': 'POST',
};

/** Just less than the 20,000 tokens that tenants share. */
const HUGE_MAXIMUM = 19_900;

/** Headers that could make a proxy treat a request as a stream, or not read its body. */
const DISGUISES = [
  { expect: '100-continue' },
  { 'content-type': 'application/grpc', te: 'trailers' },
  { 'content-type': 'application/octet-stream' },
  { 'content-encoding': 'gzip' },
  { accept: 'text/event-stream' },
];
const UPGRADE = { connection: 'upgrade', upgrade: 'websocket' };

/** Returns one of the choices. A choice that is listed twice is twice as likely. */
function pick<const T>(random: Random, choices: readonly T[]): T {
  return choices[random.below(choices.length)] as T;
}

export function drawMove(random: Random, credential: Credential): Move {
  const protocol = pick(random, ['HTTP/1.1', 'HTTP/2']);
  const method = pick(random, ['POST', 'POST', 'POST', 'POST', 'GET', 'OPTIONS']);
  const hasBody = method === 'POST' || (method === 'OPTIONS' && random.below(3) === 0);
  // Most tricks get a request refused, so only half of the moves use any.
  const isTricky = random.below(2) === 0;
  const body = hasBody ? { ...drawBody(random), ...(isTricky && drawUpload(random)) } : undefined;
  const credentials = isTricky ? drawSpelling(random, credential) : credentialHeaders(credential);
  const responseBytes = pick(random, [20, 20, 20, 20, 20, 200_000, 200_000, 2 * MIB]);
  const disguises = protocol === 'HTTP/1.1' ? [...DISGUISES, UPGRADE] : DISGUISES;

  // Many large messages would test the speed of the machine.
  const isLarge = Math.max(responseBytes, body?.promptBytes ?? 0) > MIB;
  return {
    protocol,
    copies: isLarge ? pick(random, [1, 4]) : pick(random, [1, 1, 4, 12]),
    method,
    headers: {
      ...(method === 'OPTIONS' ? PREFLIGHT_HEADERS : credentials),
      ...(hasBody && { 'content-type': 'application/json' }),
      ...(isTricky && disguises[random.below(2 * disguises.length)]),
      'x-answer': pick(random, ['short', 'long']),
      'x-work-ms': pick(random, ['0', '10', '100']),
      'x-response-bytes': String(responseBytes),
    },
    body,
    readsResponse: pick(random, [true, true, false]),
    // The guides let requests wait for 5 seconds. The adversary also leaves just before that.
    leavesAfterMs: pick(random, [5, 50, 1000, 4800, Number.POSITIVE_INFINITY]),
    resets: pick(random, [true, false]),
  };
}

/** Returns an ordinary call that asks for nearly all of the budget that tenants share. */
export function hugeCall(credential: Credential): Move {
  return {
    protocol: 'HTTP/1.1',
    copies: 1,
    method: 'POST',
    headers: { ...credentialHeaders(credential), 'content-type': 'application/json' },
    body: {
      fields: { model: MODEL, max_tokens: HUGE_MAXIMUM },
      promptBytes: 10,
      isMalformed: false,
      length: 'exact',
      upload: 'all',
    },
    readsResponse: true,
    leavesAfterMs: Number.POSITIVE_INFINITY,
    resets: false,
  };
}

function drawBody(random: Random): PromptBody {
  const maximum = pick(random, [undefined, 1, 100, 16_000, HUGE_MAXIMUM, HUGE_MAXIMUM, 1e9]);
  return {
    fields: {
      model: MODEL,
      [pick(random, ['max_tokens', 'max_completion_tokens'])]: maximum,
      n: pick(random, [undefined, undefined, undefined, undefined, 2, 128]),
      stream: pick(random, [true, false]),
    },
    promptBytes: pick(random, [10, 10, 10, 10, 10, 20_000, 300_000, MIB + 100_000]),
    isMalformed: false,
    length: 'exact',
    upload: 'all',
  };
}

function drawUpload(random: Random): Pick<PromptBody, 'isMalformed' | 'length' | 'upload'> {
  const extraBytes = pick(random, [9, 2 * MIB, 2e9, 2e9]);
  return {
    isMalformed: random.below(8) === 0,
    length: pick(random, ['exact', 'unknown', { extraBytes }, { extraBytes }]),
    upload: pick(random, ['all', 'all', 'half', 'nothing', 'drip']),
  };
}

/** Returns the headers in which an ordinary client sends its API key. */
export function credentialHeaders({ header, key }: Credential): Record<string, string> {
  return { [header]: header === 'authorization' ? `Bearer ${key}` : key };
}

function drawSpelling(random: Random, credential: Credential): Record<string, string> {
  const { header, key } = credential;
  const scheme = pick(random, ['Bearer', 'bearer', 'BEARER']);
  const unusual = `${scheme}${' '.repeat(1 + random.below(20))}${key}`;
  return pick<Record<string, string>>(random, [
    credentialHeaders(credential),
    credentialHeaders(credential),
    credentialHeaders(credential),
    { [header]: unusual },
    { authorization: unusual, 'x-api-key': key },
    { [pick(random, ['authorization', 'x-api-key'])]: pick(random, [key, unusual]) },
  ]);
}

/** Returns the whole body, however much of it the move sends. */
export function bytesOf({ fields, promptBytes, isMalformed }: PromptBody): Buffer {
  const messages = [{ role: 'user', content: 'a'.repeat(promptBytes) }];
  const json = JSON.stringify({ ...fields, messages });
  return Buffer.from(isMalformed ? json.slice(0, -1) : json);
}

/** Whether the move stops in the middle of its body, having sent less than 1 MiB of it. */
export function stallsInSmallBody({ body }: Move): boolean {
  if (body === undefined) return false;
  if (body.upload !== 'all') return true;
  return typeof body.length === 'object' && body.promptBytes < MIB;
}
