/**
 * Keys and costs that are read from the bodies of requests and responses.
 *
 * Most rows measure what a limit costs beyond forwarding: the time of a Sluice with the limit,
 * minus the time of a Sluice without limits for the same request and response.
 */
import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import { gunzipSync, gzipSync } from 'node:zlib';
import type { Random } from '../../../../src/base/random.ts';
import type { RequestOptions } from '../../../../test/support/clients/http.ts';
import { request } from '../../../../test/support/clients/http.ts';
import { startUpstream } from '../../../../test/support/stand-ins/upstream.ts';
import { eventually } from '../../../../test/support/time/eventually.ts';
import { sampleFunction } from '../cpu-time.ts';
import { CONNECTIONS, sampleRequests, startGateway } from '../gateway.ts';
import { WARM_UP_MS } from '../proxy-row.ts';
import type { Context, Row, Sampler } from '../row.ts';
import * as inputs from './body-inputs.ts';

/** A request, its response, and the limit that reads one of them. */
interface Call {
  readonly limit: object;
  /** What the limit must charge for each call. */
  readonly units: number;
  readonly request: Omit<RequestOptions, 'port'>;
  readonly response: Response;
}

interface Response {
  readonly headers: Readonly<Record<string, string>>;
  /** The upstream writes each part separately. */
  readonly parts: readonly (string | Buffer)[];
}

const JSON_TYPE = { 'content-type': 'application/json' };
const GZIP = { 'content-encoding': 'gzip' };
const RATE = '1000000000/1d';
const BY_USER = { key: 'body:user', rate: RATE };
/** Calls with larger bodies are sent one after another, so that none waits for memory. */
const MAX_PARALLEL_BYTES = 100_000;
/** A row that subtracts the time of forwarding warms two gateways up. */
const READING_WARM_UP_MS = 4_000;

function jsonResponse(body: string | Buffer, headers = {}): Response {
  return { headers: { ...JSON_TYPE, ...headers }, parts: [body] };
}

function llmCall(body: string | Buffer, response: Response, headers = {}): Call {
  const path = '/v1/chat/completions';
  const allHeaders = { ...JSON_TYPE, authorization: 'Bearer sk-ada', ...headers };
  return {
    limit: { key: 'header:authorization', rate: '$100000/1mo', cost: 'llm-price' },
    units: inputs.CALL_UNITS,
    request: { method: 'POST', path, headers: allHeaders, body },
    response,
  };
}

function chatCall(random: Random, body: string | Buffer, headers = {}): Call {
  return llmCall(body, jsonResponse(inputs.chatResponse(random)), headers);
}

function embeddingsCall(response: Response): Call {
  const call = llmCall(JSON.stringify({ model: 'gpt-4o', input: ['a', 'b'] }), response);
  return { ...call, request: { ...call.request, path: '/v1/embeddings' } };
}

function postCall(limit: object, body: string, headers = JSON_TYPE): Call {
  const response = jsonResponse('{}');
  return { limit, units: 1, request: { method: 'POST', headers, body }, response };
}

/** Starts an upstream that reads each request, and then sends the response. GET gets `ok`. */
async function startUpstreamOf(context: Context, { headers, parts }: Response): Promise<object> {
  const last = Buffer.from(parts.at(-1) ?? '');
  const upstream = await startUpstream((received, response) => {
    if (received.method === 'GET') return response.end('ok\n');
    return received.resume().on('end', () => {
      response.setHeaders(new Map(Object.entries(headers)));
      for (const part of parts.slice(0, -1)) response.write(part);
      response.end(last);
    });
  });
  return { app: { servers: [context.cleanup.use(upstream).url] } };
}

/** Fails unless the limit charges the expected units for a call. */
async function checkCharge(port: number, call: Call): Promise<void> {
  const remaining = async (): Promise<number> => {
    const reply = await request({ ...call.request, port });
    assert.equal(reply.status, 200, reply.text().slice(0, 300));
    return Number(/;a=(\d+)/.exec(reply.header('ratelimit') ?? '')?.[1]);
  };
  // A compressed response is charged a moment after its end, and first reservations are guesses.
  await eventually(`a call costs ${call.units} units`, async () => {
    assert.equal((await remaining()) - (await remaining()), call.units);
    return true;
  });
}

/** Measures a call with its limit, the same call without limits, and a plain GET. */
async function samplersOf(
  context: Context,
  call: Call,
): Promise<Record<'limited' | 'forwarded' | 'get', Sampler>> {
  const upstreams = await startUpstreamOf(context, call.response);
  const routes = [{ upstream: 'app', limits: ['measured'] }];
  const limits = { measured: call.limit };
  const limited = await startGateway(context, { upstreams, routes, limits });
  const plain = await startGateway(context, { upstreams, routes: [{ upstream: 'app' }] });
  await checkCharge(limited.port, call);

  const bodies = [call.request.body ?? '', ...call.response.parts];
  const bytes = bodies.reduce((sum, body) => sum + body.length, 0);
  const connections = bytes > MAX_PARALLEL_BYTES ? 1 : CONNECTIONS;
  const load = { requests: [call.request], connections };
  return {
    limited: sampleRequests(limited, load),
    forwarded: sampleRequests(plain, load),
    get: sampleRequests(plain, { requests: [{ path: '/' }] }),
  };
}

/** A call, and the work with which the reading of its body is compared. */
type Reading = readonly [call: Call, baseline: () => unknown];

/** Returns a row that measures what the limit of a call costs beyond forwarding. */
function readingRow(
  row: Pick<Row, 'name' | 'size'> & Partial<Row>,
  create: (random: Random, size: number) => Reading,
): Row {
  return {
    baseline: '`JSON.parse`',
    unit: 'kB',
    quickSize: Math.min(row.size, 10),
    warmUpMs: READING_WARM_UP_MS,
    ...row,
    async prepare(context) {
      const [call, baseline] = create(context.random, context.size);
      const { limited, forwarded } = await samplersOf(context, call);
      return {
        feature: async (ms) => (await limited(ms)) - (await forwarded(ms)),
        baseline: sampleFunction(baseline),
      };
    },
  };
}

/** Like Sluice, the baseline begins with bytes. */
function parsing(json: string): () => unknown {
  const bytes = Buffer.from(json);
  return () => JSON.parse(bytes.toString());
}

function unzippingAndParsing(compressed: Buffer): () => unknown {
  return () => JSON.parse(gunzipSync(compressed).toString());
}

function embeddingsRow(name: string, indent: number): Row {
  return readingRow({ name, size: 2_000, target: { usual: 0.5 } }, (random, size) => {
    const json = inputs.embeddings(random, size, indent);
    return [embeddingsCall(jsonResponse(json)), parsing(json)];
  });
}

/** Returns a row that compares a call with the same call, or a GET, on a route without limits. */
function callRow(
  row: Pick<Row, 'name' | 'size' | 'warmUpMs'>,
  baseline: 'forwarded' | 'get',
  create: (random: Random, size: number) => Call,
): Row {
  return {
    warmUpMs: WARM_UP_MS,
    ...row,
    baseline: baseline === 'get' ? 'a plain GET' : 'forwarding it',
    unit: 'kB',
    async prepare(context) {
      const samplers = await samplersOf(context, create(context.random, context.size));
      return { feature: samplers.limited, baseline: samplers[baseline] };
    },
  };
}

/** An LLM call runs so much code that V8 keeps compiling for about 50,000 calls. */
const SMALL_CALL = { size: 1, warmUpMs: 30_000 };
const LLM_CALL = { ...SMALL_CALL, name: 'bodies/llm-call' };
/** This limit reads one field of each body of a call, but knows no endpoints, prices or holds. */
const BY_TWO_FIELDS = {
  limit: { key: 'body:model', rate: RATE, cost: { response: 'body:usage.total_tokens' } },
  units: inputs.CALL_TOKENS,
};
const UNZIPPING = { baseline: '`gunzipSync` and `JSON.parse`' };

export const BODY_ROWS: readonly Row[] = [
  callRow(LLM_CALL, 'get', (random, size) => chatCall(random, inputs.chatRequest(random, size))),
  callRow({ ...SMALL_CALL, name: 'bodies/two-fields' }, 'get', (random, size) => ({
    ...chatCall(random, inputs.chatRequest(random, size)),
    ...BY_TWO_FIELDS,
  })),
  readingRow({ name: 'bodies/prompt', size: 400, target: { usual: 2 } }, (random, size) => {
    const json = inputs.chatRequest(random, size);
    return [chatCall(random, json), parsing(json)];
  }),
  readingRow({ name: 'bodies/image', size: 2_000, target: { usual: 2 } }, (random, size) => {
    const json = inputs.imageRequest(random, size);
    return [chatCall(random, json), parsing(json)];
  }),
  embeddingsRow('bodies/embeddings', 0),
  embeddingsRow('bodies/indented-embeddings', 2),
  readingRow({ name: 'bodies/stream', size: 200, unit: 'events' }, (random, size) => {
    const events = inputs.chatEvents(random, size);
    const parts = [...events, '[DONE]'].map((data) => `data: ${data}\n\n`);
    const response = { headers: { 'content-type': 'text/event-stream' }, parts };
    const parsers = events.map(parsing);
    const call = llmCall(inputs.chatRequest(random, 1, { stream: true }), response);
    return [call, () => parsers.map((parse) => parse())];
  }),
  readingRow({ name: 'bodies/gzip-request', size: 400, ...UNZIPPING }, (random, size) => {
    const compressed = gzipSync(inputs.chatRequest(random, size));
    return [chatCall(random, compressed, GZIP), unzippingAndParsing(compressed)];
  }),
  readingRow({ name: 'bodies/gzip-response', size: 200, ...UNZIPPING }, (random, size) => {
    const compressed = gzipSync(inputs.embeddings(random, size, 2));
    return [embeddingsCall(jsonResponse(compressed, GZIP)), unzippingAndParsing(compressed)];
  }),
  readingRow({ name: 'bodies/json-key', size: 60, target: { usual: 2 } }, (random, size) => {
    const json = inputs.order(random, size);
    return [postCall(BY_USER, json), parsing(json)];
  }),
  readingRow({ name: 'bodies/response-cost', size: 60 }, (random, size) => {
    const json = inputs.order(random, size);
    const limit = { key: 'ip', rate: RATE, cost: { response: 'body:credits' } };
    return [{ ...postCall(limit, '{}'), units: 3, response: jsonResponse(json) }, parsing(json)];
  }),
  callRow({ name: 'bodies/form-key', size: 2 }, 'forwarded', (random, size) => {
    const body = new URLSearchParams(formFields(random, size)).toString();
    return postCall(BY_USER, body, { 'content-type': 'application/x-www-form-urlencoded' });
  }),
  callRow({ name: 'bodies/multipart-key', size: 2 }, 'forwarded', (random, size) => {
    const boundary = random.hex(12);
    const parts = formFields(random, size).map(
      ([name, value]) => `\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n${value}\r\n`,
    );
    const body = ['', ...parts, '--\r\n'].join(`--${boundary}`);
    return postCall(BY_USER, body, { 'content-type': `multipart/form-data; boundary=${boundary}` });
  }),
];

/** Returns five fields for each kilobyte, and the key. */
function formFields(random: Random, kilobytes: number): [name: string, value: string][] {
  const fields = Array.from({ length: 5 * kilobytes }, (_, index): [string, string] => [
    `field_${index}`,
    inputs.prose(random, 0.15),
  ]);
  return [...fields, ['user', 'ada']];
}
