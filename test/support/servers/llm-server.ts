/**
 * Starts llama.cpp, which has the APIs of OpenAI and Anthropic, with a model whose output is known.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort } from '../machine/free-port.ts';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { respondsOk, startReadyServer } from './ready-server.ts';
import { requireServer } from './servers.ts';

export interface LlmServer extends AsyncDisposable {
  /** `http://127.0.0.1:PORT`, without `/v1`. */
  readonly origin: string;
}

/** The response to every prompt. Each word is a token, and one more token ends the response. */
export const LLM_WORDS = [
  'one',
  'two',
  'three',
  'four',
  'five',
  'six',
  'seven',
  'eight',
  'nine',
  'ten',
] as const;

/**
 * @param args - more arguments; `['--embeddings', '--pooling', 'mean']` serves embeddings, and
 *   nothing else
 */
export async function startLlmServer(args: readonly string[] = []): Promise<LlmServer> {
  const program = requireServer('llama-server');
  const dir = temporaryFolder('llm');
  const model = join(dir, 'counting.gguf');
  writeFileSync(model, countingModel());
  const port = await freePort();
  const origin = `http://127.0.0.1:${port}`;
  const server = await startReadyServer({
    name: 'llama-server',
    program,
    args: [
      '--model',
      model,
      '--host',
      '127.0.0.1',
      '--port',
      String(port),
      '--offline',
      '--no-webui',
      '--threads',
      '1',
      '--parallel',
      '4',
      '--ctx-size',
      '16384',
      ...args,
    ],
    dir,
    ready: () => respondsOk(`${origin}/health`),
  });
  return { origin, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() };
}

/** Below 32, llama.cpp does not use BLAS, whose libraries are not installed. */
const WIDTH = 16;
const NORMAL = 1;
const UNKNOWN = 2;
const CONTROL = 3;
const BYTE = 6;

/**
 * A model in the GGUF format. Its layer does nothing, and its embeddings are unit vectors: the
 * first one for all tokens of a prompt (one per byte), and the others for the words. Each vector
 * selects the next word.
 */
function countingModel(): Buffer {
  const bytes = Array.from(
    { length: 256 },
    (_, byte) => `<0x${byte.toString(16).toUpperCase().padStart(2, '0')}>`,
  );
  // U+2581 is a space.
  const tokens = [
    '<unk>',
    '<s>',
    '</s>',
    ...bytes,
    '\u2581',
    ...LLM_WORDS.map((word) => `\u2581${word}`),
  ];
  const firstWord = tokens.length - LLM_WORDS.length;
  const types = tokens.map(
    (_, id) => [UNKNOWN, CONTROL, CONTROL][id] ?? (id < firstWord - 1 ? BYTE : NORMAL),
  );
  const embeddings = new Float32Array(tokens.length * WIDTH);
  const output = new Float32Array(tokens.length * WIDTH);
  for (let id = 0; id < tokens.length; id++)
    embeddings[id * WIDTH + Math.max(0, id - firstWord + 1)] = 1;
  for (let step = 0; step <= LLM_WORDS.length; step++) {
    const next = step < LLM_WORDS.length ? firstWord + step : tokens.indexOf('</s>');
    output[next * WIDTH + step] = 100;
  }
  const square = { shape: [WIDTH, WIDTH], data: new Float32Array(WIDTH * WIDTH) };
  const ones = { shape: [WIDTH], data: new Float32Array(WIDTH).fill(1) };
  const layer = ['attn_q', 'attn_k', 'attn_v', 'attn_output', 'ffn_gate', 'ffn_up', 'ffn_down'];
  return gguf(
    {
      'general.architecture': text('llama'),
      'llama.context_length': uint32(16_384),
      'llama.embedding_length': uint32(WIDTH),
      'llama.feed_forward_length': uint32(WIDTH),
      'llama.block_count': uint32(1),
      'llama.attention.head_count': uint32(1),
      'llama.attention.layer_norm_rms_epsilon': float32(1e-5),
      'tokenizer.ggml.model': text('llama'),
      'tokenizer.ggml.add_space_prefix': { type: 7, data: Buffer.of(0) },
      'tokenizer.ggml.tokens': array(tokens.map(text)),
      'tokenizer.ggml.scores': array(tokens.map(() => float32(0))),
      'tokenizer.ggml.token_type': array(types.map((type) => ({ ...uint32(type), type: 5 }))),
    },
    {
      'token_embd.weight': { shape: [WIDTH, tokens.length], data: embeddings },
      'output.weight': { shape: [WIDTH, tokens.length], data: output },
      'output_norm.weight': ones,
      'blk.0.attn_norm.weight': ones,
      'blk.0.ffn_norm.weight': ones,
      ...Object.fromEntries(layer.map((name) => [`blk.0.${name}.weight`, square])),
    },
  );
}

interface Value {
  readonly type: number;
  readonly data: Buffer;
}

interface Tensor {
  readonly shape: readonly number[];
  readonly data: Float32Array;
}

/**
 * See https://github.com/ggml-org/ggml/blob/master/docs/gguf.md. Tensors are aligned, because
 * {@link WIDTH} is even.
 */
function gguf(
  metadata: Readonly<Record<string, Value>>,
  tensors: Readonly<Record<string, Tensor>>,
): Buffer {
  const values = Object.entries(metadata);
  const named = Object.entries(tensors);
  let offset = 0;
  const header = [Buffer.from('GGUF'), uint32(3).data, uint64(named.length), uint64(values.length)];
  for (const [key, { type, data }] of values) header.push(text(key).data, uint32(type).data, data);
  for (const [name, { shape, data }] of named) {
    header.push(
      text(name).data,
      uint32(shape.length).data,
      ...shape.map(uint64),
      uint32(0).data,
      uint64(offset),
    );
    offset += data.byteLength;
  }
  const head = Buffer.concat(header);
  const padding = Buffer.alloc(-head.length & 31);
  return Buffer.concat([head, padding, ...named.map(([, { data }]) => Buffer.from(data.buffer))]);
}

function uint32(value: number): Value {
  const data = Buffer.alloc(4);
  data.writeUInt32LE(value);
  return { type: 4, data };
}

function float32(value: number): Value {
  return { type: 6, data: Buffer.from(Float32Array.of(value).buffer) };
}

function uint64(value: number): Buffer {
  const data = Buffer.alloc(8);
  data.writeBigUInt64LE(BigInt(value));
  return data;
}

function text(value: string): Value {
  const data = Buffer.from(value);
  return { type: 8, data: Buffer.concat([uint64(data.length), data]) };
}

function array(values: readonly Value[]): Value {
  const type = uint32(values[0]?.type ?? 0).data;
  return {
    type: 9,
    data: Buffer.concat([type, uint64(values.length), ...values.map(({ data }) => data)]),
  };
}
