/** Bodies as the clients and servers of common APIs write them. Sizes are in kilobytes. */
import { Buffer } from 'node:buffer';
import type { Random } from '../../../../src/base/random.ts';

const KB = 1_000;
const WORDS = 'the of a limit request that returns when "quoted" café line.\n for each'.split(' ');
const MODEL = 'gpt-4o';
/** The numbers in a vector of OpenAI's small embedding model. */
const DIMENSIONS = 1_536;

/** The usage that all responses report. */
const USAGE = {
  prompt_tokens: 200,
  completion_tokens: 100,
  total_tokens: 300,
  prompt_tokens_details: { cached_tokens: 0, audio_tokens: 0 },
  completion_tokens_details: { reasoning_tokens: 0, audio_tokens: 0 },
};
/** The tokens of {@link USAGE}. */
export const CALL_TOKENS = USAGE.total_tokens;
/** The list price of {@link USAGE}, in millionths of a dollar. */
export const CALL_UNITS = 1_500;

/** The fields that a completion, and each event of a stream, begins with. */
const COMPLETION = {
  id: 'chatcmpl-B9MBs8CjcvOU2jLn4n570S5qMJKcT',
  created: 1_741_569_952,
  model: `${MODEL}-2024-08-06`,
  service_tier: 'default',
  system_fingerprint: 'fp_f9f4fb6dbf',
};

/** Creates items until their JSON has a size. */
function fill<Item>(kilobytes: number, create: (index: number) => Item, indent = 0): Item[] {
  const items: Item[] = [];
  for (let bytes = 0; bytes < kilobytes * KB; ) {
    const item = create(items.length);
    items.push(item);
    bytes += JSON.stringify({ data: [item] }, null, indent).length - '{"data":[]}'.length;
  }
  return items;
}

/** Returns words, with some characters that JSON escapes and some that are not ASCII. */
export function prose(random: Random, kilobytes: number): string {
  let text = '';
  while (text.length < kilobytes * KB) text += `${WORDS[random.below(WORDS.length)]} `;
  return text;
}

/** Returns a conversation whose messages have up to 4 kB. */
export function chatRequest(random: Random, kilobytes: number, options: object = {}): string {
  const messages = fill(kilobytes, (index) => ({
    role: index % 2 === 0 ? 'user' : 'assistant',
    content: prose(random, Math.min(kilobytes, 4 * random.next() + 1)),
  }));
  return JSON.stringify({ model: MODEL, messages, ...options });
}

/** Returns a chat request with an image in Base64. */
export function imageRequest(random: Random, kilobytes: number): string {
  const image = Buffer.alloc((kilobytes * KB * 3) / 4).map(() => random.below(256));
  const url = `data:image/png;base64,${Buffer.from(image).toString('base64')}`;
  const content = [
    { type: 'text', text: 'What is in this image?' },
    { type: 'image_url', image_url: { url } },
  ];
  return JSON.stringify({ model: MODEL, messages: [{ role: 'user', content }] });
}

/** Returns a short answer. */
export function chatResponse(random: Random): string {
  const message = { role: 'assistant', content: prose(random, 0.4), refusal: null };
  const choices = [{ index: 0, message, logprobs: null, finish_reason: 'stop' }];
  return JSON.stringify({ ...COMPLETION, object: 'chat.completion', choices, usage: USAGE });
}

/** Returns the JSON of each event of a stream. The last event has the usage. */
export function chatEvents(random: Random, count: number): string[] {
  const chunk = { ...COMPLETION, object: 'chat.completion.chunk' };
  const events = Array.from({ length: count - 1 }, () => {
    const delta = { content: WORDS[random.below(WORDS.length)] };
    const choices = [{ index: 0, delta, logprobs: null, finish_reason: null }];
    return JSON.stringify({ ...chunk, choices, usage: null });
  });
  return [...events, JSON.stringify({ ...chunk, choices: [], usage: USAGE })];
}

/** Returns vectors, followed by their usage. OpenAI indents them, and most other servers do not. */
export function embeddings(random: Random, kilobytes: number, indent: number): string {
  const number = (): number => Number((random.next() / 5 - 0.1).toPrecision(8));
  const vector = (index: number): object => ({
    object: 'embedding',
    index,
    embedding: Array.from({ length: DIMENSIONS }, number),
  });
  const data = fill(kilobytes, vector, indent);
  return JSON.stringify({ object: 'list', data, model: MODEL, usage: USAGE }, null, indent);
}

/** Returns an order with many small objects, followed by the fields that limits read. */
export function order(random: Random, kilobytes: number): string {
  const items = fill(kilobytes, (id) => ({
    id,
    sku: random.hex(6),
    name: prose(random, 0.03),
    price: random.below(10_000) / 100,
    tags: ['new', random.hex(2)],
    inStock: random.next() < 0.9,
  }));
  return JSON.stringify({ items, user: 'ada', credits: 3 });
}
