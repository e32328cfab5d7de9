/** An upstream that serves pages and chat completions, and keeps the books of what it did. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';

export const MODEL = 'test-model';
export const MIB = 1024 * 1024;

/** The longest answer of the model, in tokens. */
const MODEL_MAXIMUM = 16_000;
const SHORT_ANSWER = 5;
const BYTES_PER_TOKEN = 4;

/** What the application has seen. */
export interface Books {
  /** The sum of the tokens in all responses. */
  reportedTokens: number;
  inProgress: number;
  /** The header `X-Move` of each request of the adversary. */
  readonly moves: number[];
}

export interface ApplicationOptions {
  /** Every call uses a few tokens, whatever it sends and allows. */
  readonly isTerse?: boolean;
}

interface Call {
  readonly max_tokens?: number;
  readonly max_completion_tokens?: number;
  readonly n?: number;
  readonly stream?: boolean;
}

/**
 * Starts the application. Like a real prompt, a request decides how much work it causes: with the
 * headers `X-Work-Ms`, `X-Answer: long` and `X-Response-Bytes`.
 */
export async function startApplication(
  { isTerse = false }: ApplicationOptions,
  books: Books,
): Promise<Upstream> {
  async function respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { headers } = request;
    if (headers['x-move'] !== undefined) books.moves.push(Number(headers['x-move']));

    const body = await text(request);
    await sleep(Number(headers['x-work-ms'] ?? 10));
    if (response.destroyed) return;

    const content = 'a'.repeat(Number(headers['x-response-bytes'] ?? 20));
    if (request.method !== 'POST') {
      response.end(content);
      return;
    }

    const call = parseCall(body);
    if (call === undefined) {
      response.writeHead(400).end();
      return;
    }

    const isLong = !isTerse && headers['x-answer'] === 'long';
    const allowed = call.max_completion_tokens ?? call.max_tokens ?? MODEL_MAXIMUM;
    const answer = Math.min(allowed, isLong ? MODEL_MAXIMUM : SHORT_ANSWER);
    const usage = {
      prompt_tokens: isTerse ? SHORT_ANSWER : Math.ceil(body.length / BYTES_PER_TOKEN),
      completion_tokens: isTerse ? answer : answer * (call.n ?? 1),
    };
    books.reportedTokens += usage.prompt_tokens + usage.completion_tokens;
    sendCompletion(response, call, content, usage);
  }

  return await startUpstream(async (request, response) => {
    books.inProgress++;
    response.on('close', () => books.inProgress--);
    await respond(request, response);
  });
}

function parseCall(body: string): Call | undefined {
  try {
    return JSON.parse(body);
  } catch {
    return undefined;
  }
}

function sendCompletion(response: ServerResponse, call: Call, content: string, usage: object) {
  if (call.stream !== true) {
    response.setHeader('Content-Type', 'application/json');
    response.end(JSON.stringify({ model: MODEL, choices: [{ message: { content } }], usage }));
    return;
  }

  const send = (event: object) => response.write(`data: ${JSON.stringify(event)}\n\n`);
  response.setHeader('Content-Type', 'text/event-stream');
  send({ model: MODEL, choices: [{ delta: { content } }] });
  send({ model: MODEL, choices: [], usage });
  response.end('data: [DONE]\n\n');
}
