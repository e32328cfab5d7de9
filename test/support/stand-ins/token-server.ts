/** An upstream with OpenAI's chat API, whose streams have as many tokens as a test wants. */
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import type { Random } from '../../../src/base/random.ts';
import { letTimePass } from '../time/let-time-pass.ts';
import { startUpstream } from './upstream.ts';

export interface TokenServer extends AsyncDisposable {
  /** `http://127.0.0.1:PORT` */
  readonly url: string;
  /** Tokens of all requests and responses so far, including those of aborted streams. */
  readonly tokens: number;
  /** Number of streams that have started and not ended. */
  readonly streams: number;
}

export interface TokenServerOptions {
  /** Tokens of the next response, unless the request allows fewer. */
  readonly length: () => number;
  /** Waits before each piece of a stream. Default: 5 ms. */
  readonly pause?: (sent: number) => Promise<unknown>;
}

/** Tokens of each request, whatever its text. */
const PROMPT_TOKENS = 20;
/** Tokens that are sent at once, each in an event of its own. */
const PIECE = 10;

interface ChatRequest {
  readonly max_tokens?: number;
  readonly stream_options?: { readonly include_usage?: boolean };
}

export async function startTokenServer(options: TokenServerOptions): Promise<TokenServer> {
  const { length, pause = () => letTimePass(5) } = options;
  let tokens = 0;
  let streams = 0;
  const upstream = await startUpstream(async (request, response) => {
    const asked = JSON.parse(await text(request)) as ChatRequest;
    const most = Math.min(length(), asked.max_tokens ?? Number.POSITIVE_INFINITY);
    tokens += PROMPT_TOKENS;
    streams += 1;
    response.on('close', () => {
      streams -= 1;
    });
    response.writeHead(200, { 'Content-Type': 'text/event-stream' });
    for (let sent = 0; sent < most; ) {
      const piece = Math.min(PIECE, most - sent);
      await pause(sent);
      if (response.destroyed) return;
      sent += piece;
      tokens += piece;
      if (
        !response.write(
          event({ choices: [{ index: 0, delta: { content: ' token' } }] }).repeat(piece),
        )
      ) {
        await Promise.race([once(response, 'drain'), once(response, 'close')]);
      }
    }
    const usage = {
      prompt_tokens: PROMPT_TOKENS,
      completion_tokens: most,
      total_tokens: PROMPT_TOKENS + most,
    };
    if (asked.stream_options?.include_usage === true) response.write(event({ choices: [], usage }));
    response.end('data: [DONE]\n\n');
  });
  return {
    url: upstream.url,
    get tokens(): number {
      return tokens;
    },
    get streams(): number {
      return streams;
    },
    [Symbol.asyncDispose]: () => upstream.close(),
  };
}

function event(fields: object): string {
  const chunk = { id: 'chatcmpl-1', object: 'chat.completion.chunk', model: 'test', ...fields };
  return `data: ${JSON.stringify(chunk)}\n\n`;
}

/**
 * Lengths of responses as in real use: log-normal, the longest 27 times as long as the median. That
 * of real ones is 150 tokens.
 */
export function realLengths(random: Random, median = 150): () => number {
  return () => {
    const normal =
      Math.sqrt(-2 * Math.log(1 - random.next())) * Math.cos(2 * Math.PI * random.next());
    return Math.ceil(median * Math.min(27, Math.exp(normal)));
  };
}
