/**
 * An upstream that ends each call as its history says, and records what it has generated and
 * reported. It is as expensive as a real server can be: it knows a maximum only in the exact
 * spelling and type of its endpoint, and generates the whole answer even if no client reads it.
 */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { json } from 'node:stream/consumers';
import type { TokenCounts } from '../../support/inputs/llm-formats.ts';
import { LLM_FORMATS } from '../../support/inputs/llm-formats.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import type { Call } from './history.ts';

export const CALL_HEADER = 'x-call';
export const LAST_WORD = ' finis';

/** What the upstream has done for one call. */
export interface Work {
  readonly generated: TokenCounts;
  /** The last usage that the upstream has sent, final or not. */
  readonly reported: TokenCounts;
}

/** Connects the client of a call with the upstream. */
export interface Script {
  readonly call: Call;
  /** Is called when the upstream has the request. */
  readonly onArrival: () => void;
  /** Resolves when responses that wait for a disconnect or a shutdown may go on. */
  readonly resumed: Promise<void>;
}

export interface Provider extends AsyncDisposable {
  readonly url: string;
  /** The work by the ID of the call. Calls that have not arrived are missing. */
  readonly work: ReadonlyMap<string, Work>;
  expect(script: Script): void;
}

interface RequestBody {
  readonly [field: string]: unknown;
  readonly n?: unknown;
  readonly stream_options?: { readonly include_usage?: unknown } | null;
}

/** A response, split at the point where a call can be interrupted. */
interface Parts {
  readonly contentType: string;
  readonly start: string;
  readonly reportedAtStart: TokenCounts;
  readonly rest: string;
  readonly reportedAtEnd: TokenCounts;
}

const NOTHING: TokenCounts = { input: 0, cached: 0, output: 0 };
/** The start of a JSON response ends before its usage. */
const JSON_START_LENGTH = 10;

export async function startProvider(): Promise<Provider> {
  const scripts = new Map<unknown, Script>();
  const work = new Map<string, Work>();

  const upstream: Upstream = await startUpstream(async (request, response) => {
    const script = scripts.get(request.headers[CALL_HEADER]);
    assert.ok(script !== undefined);
    const { call } = script;
    const body = (await json(request)) as RequestBody;

    const generated = call.ending === 'error' ? NOTHING : generate(call, body);
    work.set(call.id, { generated, reported: NOTHING });
    script.onArrival();

    const reported = await respond(script, partsOf(call, body, generated), response);
    work.set(call.id, { generated, reported });
  });

  return {
    url: upstream.url,
    work,
    expect: (script) => void scripts.set(script.call.id, script),
    [Symbol.asyncDispose]: () => upstream.close(),
  };
}

function generate(call: Call, body: RequestBody): TokenCounts {
  const format = LLM_FORMATS[call.endpoint];
  const maximum = format.maximums.map((name) => body[name]).find(isPositiveInteger);
  const perAnswer = Math.min(call.wantedTokens, maximum ?? Number.POSITIVE_INFINITY);
  const answers = Number(body.n ?? 1);
  return {
    input: call.promptTokens - call.cachedTokens,
    cached: call.cachedTokens,
    output: format.hasOutput ? answers * perAnswer : 0,
  };
}

function isPositiveInteger(value: unknown): value is number {
  return typeof value === 'number' && Number.isInteger(value) && value > 0;
}

function partsOf(call: Call, body: RequestBody, tokens: TokenCounts): Parts {
  const { stream, response } = LLM_FORMATS[call.endpoint];
  const visible = Math.min(call.visibleTokens, tokens.output);
  const words = Array.from({ length: visible }, (_, i) =>
    i === visible - 1 ? LAST_WORD : ' word',
  );

  if (stream === undefined || !call.isStream) {
    const text = JSON.stringify(response(words.join(''), tokens));
    return {
      contentType: 'application/json',
      start: text.slice(0, JSON_START_LENGTH),
      reportedAtStart: NOTHING,
      rest: text.slice(JSON_START_LENGTH),
      reportedAtEnd: tokens,
    };
  }

  const hasUsage = !stream.needsOption || body.stream_options?.include_usage === true;
  return {
    contentType: stream.contentType,
    start: stream.start(words, tokens),
    reportedAtStart: stream.reportedAtStart?.(tokens) ?? NOTHING,
    rest: stream.finish(hasUsage ? tokens : undefined),
    reportedAtEnd: hasUsage ? tokens : NOTHING,
  };
}

/** Sends as much of a response as the ending of its call allows. Returns what it has reported. */
async function respond(
  { call, resumed }: Script,
  parts: Parts,
  response: ServerResponse,
): Promise<TokenCounts> {
  response.setHeader('content-type', parts.contentType);
  // Without streaming, a server sends nothing until the answer is complete.
  const early = call.isStream ? parts.start : '';

  switch (call.ending) {
    case 'complete':
      response.end(parts.start + parts.rest);
      return parts.reportedAtEnd;

    case 'error':
      response.writeHead(500, { 'content-type': 'application/json' });
      response.end('{"error":{"message":"overloaded"}}');
      return NOTHING;

    case 'slow':
    case 'disconnect-before-usage':
      if (call.isStream) response.write(early);
      await resumed;
      response.end((parts.start + parts.rest).slice(early.length));
      return parts.reportedAtEnd;

    case 'disconnect-without-usage':
      if (call.isStream) response.write(early);
      return parts.reportedAtStart;

    case 'header-timeout':
      return NOTHING;

    case 'body-timeout':
      response.write(parts.start);
      return parts.reportedAtStart;

    case 'cut':
      response.write(parts.start, () => response.socket?.end());
      return parts.reportedAtStart;
  }
}
