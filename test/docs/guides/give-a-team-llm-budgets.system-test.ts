/** Runs each step of the guide to LLM budgets with OpenAI's client, and checks its promises. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { IncomingHttpHeaders, ServerResponse } from 'node:http';
import { json } from 'node:stream/consumers';
import { describe, it } from 'node:test';
import OpenAI, { AuthenticationError, NotFoundError, RateLimitError } from 'openai';
import { parse, stringify } from 'yaml';
import { request } from '../../support/clients/http.ts';
import {
  configOf,
  GUIDES,
  inMidMonth,
  readFinalFile,
  readSteps,
  readStepsFrom,
} from '../../support/docs/guide.ts';
import { readPage, readRecipe } from '../../support/docs/markdown.ts';
import type { TokenCounts } from '../../support/inputs/llm-formats.ts';
import { LLM_FORMATS } from '../../support/inputs/llm-formats.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const GUIDE = GUIDES.budgets;
const MODEL = 'gpt-4o';
/** List prices change. With these, an answer with `TOKENS` costs $30. */
const COST = `{ llm-price: { prices: [{ model: ${MODEL}, input: 2.5, output: 10 }] } }`;
const TOKENS: TokenCounts = { input: 4_000_000, cached: 0, output: 2_000_000 };

interface UsageRow {
  readonly label: string;
  readonly model: string;
  readonly amount: string;
}

/** Starts an LLM server. It begins each stream, and leaves it to the test to finish it. */
async function startModelServer() {
  const calls: IncomingHttpHeaders[] = [];
  const streams: ServerResponse[] = [];
  const server = await startUpstream(async (message, response) => {
    calls.push(message.headers);
    const format = message.url === '/v1/responses' ? LLM_FORMATS.responses : LLM_FORMATS.chat;
    const body = (message.method === 'POST' ? await json(message) : {}) as { stream?: boolean };
    if (body.stream === true) {
      response.setHeader('content-type', 'text/event-stream');
      response.write(format.stream?.start(['Hello'], TOKENS));
      streams.push(response);
      return;
    }

    response.setHeader('content-type', 'application/json');
    response.end(JSON.stringify({ ...format.response('Hello', TOKENS), model: MODEL }));
  });
  return { url: server.url, calls, streams, [Symbol.asyncDispose]: () => server.close() };
}

/** Starts a file of the guide with Redis, two LLM servers, and keys for Ada and Bob. */
async function startTeam(file: string) {
  await using stack = new AsyncDisposableStack();
  const provider = stack.use(await startModelServer());
  const own = stack.use(await startModelServer());
  const redis = stack.use(await startRedis());
  const config = configOf(inMidMonth(file).replace(/\$\{OPENAI_API_KEY\}/g, 'sk-provider'), {
    '"redis://127.0.0.1:6379"': `"${redis.url}", timeout: ${PATIENCE}`,
    'https://api.openai.com': provider.url,
    'http://127.0.0.1:8000': own.url,
    'cost: llm-price': `cost: ${COST}`,
  });
  const app = stack.use(await startInProcess(config));

  const admin = async (method: string, path: string, record?: object) => {
    const content = record && {
      headers: { 'Content-Type': 'application/json' },
      body: JSON.stringify(record),
    };
    const reply = await request({ port: app.adminPort, method, path, ...content });
    assert.ok(reply.status < 300, reply.text());
    return reply;
  };
  await admin('PUT', '/v1/customers/sk-ada', { label: 'Ada' });
  await admin('PUT', '/v1/customers/sk-bob', { label: 'Bob' });

  let attempts = 0;
  const clientOf = (apiKey: string): OpenAI =>
    new OpenAI({
      baseURL: `${app.url}/v1`,
      apiKey,
      fetch: (...args) => {
        attempts++;
        return fetch(...args);
      },
    });

  const owned = stack.move();
  return {
    provider,
    own,
    admin,
    clientOf,
    /** Returns how many requests all clients have sent, including their retries. */
    attempts: (): number => attempts,
    chat: (apiKey: string, model = MODEL) =>
      clientOf(apiKey).chat.completions.create({ model, messages: [] }),
    respond: (apiKey: string) => clientOf(apiKey).responses.create({ model: MODEL, input: 'Hi' }),
    untilPersonHas: (dollars: number, apiKey: string): Promise<unknown> =>
      eventually(`${apiKey} has $${dollars} left`, async () => {
        const headers = { Authorization: `Bearer ${apiKey}` };
        const reply = await request({ port: app.port, path: '/usage', headers });
        return reply.text().includes(`"remaining":${dollars * 1e6},`);
      }),
    untilTeamHas: (dollars: number): Promise<unknown> =>
      eventually(`the team has $${dollars} left`, async () => {
        const reply = await admin('GET', '/v1/limits/team/keys/global');
        const { counters } = reply.json() as { counters: { remaining: number }[] };
        return counters[0]?.remaining === dollars * 1e6;
      }),
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

type Team = Awaited<ReturnType<typeof startTeam>>;

/** Starts a stream as Ada, and disconnects. Returns the provider's side of that stream. */
async function abandonStream({ clientOf, provider }: Team): Promise<ServerResponse> {
  const call = { model: MODEL, messages: [], stream: true as const };
  for await (const _ of await clientOf('sk-ada').chat.completions.create(call)) break;
  return provider.streams[0] ?? assert.fail('the provider has no stream');
}

for (const { title, text } of readSteps(GUIDE)) {
  describe(`personal budgets after the step "${title}"`, () => {
    it('rejects unknown keys, models and paths', async () => {
      await using team = await startTeam(text);

      await assert.rejects(team.chat('sk-invented'), AuthenticationError);
      await assert.rejects(team.chat('sk-provider'), AuthenticationError);
      await assert.rejects(team.chat('sk-ada', 'unheard-of'), { code: 'model_without_price' });
      await assert.rejects(team.clientOf('sk-ada').files.list(), {
        constructor: NotFoundError,
        message: /No route matches the request/,
      });
      await assert.rejects(team.clientOf('sk-ada').responses.retrieve('resp_1'), NotFoundError);
      assert.deepEqual(team.provider.calls, []);
    });

    it('stops each person at $50, and lets the operator manage budgets', async () => {
      await using team = await startTeam(text);

      await team.chat('sk-ada');
      await team.chat('sk-ada');
      await team.untilPersonHas(0, 'sk-ada');
      await assert.rejects(team.chat('sk-ada'), RateLimitError);
      assert.equal(team.attempts(), 3, 'the client does not retry');
      await team.chat('sk-bob');

      await team.admin('PUT', '/v1/limits/budget/overrides/sk-ada', { rate: '$200/1mo' });
      await team.chat('sk-ada');
      await team.admin('PUT', '/v1/blocked/header:authorization=sk-bob', { reason: 'revoked' });
      await assert.rejects(team.chat('sk-bob'), { status: 403 });
      await eventually('the usage lists what each person has spent', async () => {
        const reply = await team.admin('GET', '/v1/limits/budget/usage?by=model');
        const { usage } = reply.json() as { usage: UsageRow[] };
        const spent = usage.map(({ label, model, amount }) => `${label} ${model} ${amount}`);
        assert.deepEqual(spent.sort(), ['Ada gpt-4o 90.000000', 'Bob gpt-4o 30.000000']);
        return true;
      });

      await team.admin('DELETE', '/v1/customers/sk-bob');
      await team.admin('DELETE', '/v1/blocked/header:authorization=sk-bob');
      await assert.rejects(team.chat('sk-bob'), AuthenticationError);
      assertOnlyTeamKey(team, 4);
    });
  });
}

/** Asserts that each call has reached the provider with the team's key, and without addresses. */
function assertOnlyTeamKey({ provider: { calls } }: Team, count: number): void {
  const credentials = calls.map(({ authorization }) => authorization);
  assert.deepEqual(credentials, Array(count).fill('Bearer sk-provider'));
  assert.doesNotMatch(
    calls.flatMap((headers) => Object.keys(headers)).join(),
    /forwarded|via|cdn-loop/,
  );
}

/** Returns the names of the limits in a `RateLimit` header, separated by commas. */
function limitsIn(header: string): string {
  return header.match(/"[a-z]+"/g)?.join() ?? '';
}

for (const { title, text } of readStepsFrom('Add the Responses API', GUIDE)) {
  describe(`the Responses API after the step "${title}"`, () => {
    it('spends the same budget as chats, while the list of models is free', async () => {
      await using team = await startTeam(text);

      const { response } = await team.respond('sk-ada').withResponse();
      const shown = readPage(GUIDE).text.match(/^RateLimit: .*/gm) ?? [];
      const header = response.headers.get('ratelimit') ?? '';
      assert.ok(shown.map(limitsIn).includes(limitsIn(header)), header);
      await team.untilPersonHas(20, 'sk-ada');
      await team.chat('sk-ada');
      await team.untilPersonHas(0, 'sk-ada');

      await assert.rejects(team.respond('sk-ada'), RateLimitError);
      await team.clientOf('sk-ada').models.list();
      await assert.rejects(team.respond('sk-invented'), AuthenticationError);
      await assert.rejects(team.clientOf('sk-invented').models.list(), AuthenticationError);
      assertOnlyTeamKey(team, 3);
    });
  });
}

describe("the team's total", () => {
  it('stops everyone at $500', async () => {
    await using team = await startTeam(readFinalFile(GUIDE));
    await team.admin('PUT', '/v1/limits/budget/overrides/sk-ada', { rate: '$1000/1mo' });

    for (let i = 0; i < 16; i++) await team.chat('sk-ada');
    await team.untilTeamHas(20);
    await team.respond('sk-bob');
    await team.untilTeamHas(0);

    await assert.rejects(team.chat('sk-bob'), RateLimitError);
    await assert.rejects(team.respond('sk-ada'), RateLimitError);
  });

  it('includes the reported cost of a call whose client has left', async () => {
    const file = readFinalFile(GUIDE);
    await using team = await startTeam(file);
    await using impatient = await startTeam(
      file.replace('preserveHost: false', '$&\n    abandonTimeout: 2s'),
    );

    const stream = await abandonStream(team);
    // The answer takes longer than Sluice waits under a limit that does not count money.
    await once(await abandonStream(impatient), 'close');
    stream.end(LLM_FORMATS.chat.stream?.finish(TOKENS));

    await team.untilTeamHas(470);
    await team.untilPersonHas(20, 'sk-ada');
  });
});

describe('the section about the Codex CLI', () => {
  /** Gives the limits of the final file the costs that the section shows. */
  function withDefaultPrice(): string {
    const { limits } = parse(readRecipe('Use the Codex CLI', GUIDE, 'yaml partial'));
    return readFinalFile(GUIDE).replace(
      /^( {2}(\w+): .*cost:) llm-price/gm,
      (_, start: string, name: string) => `${start} ${JSON.stringify(limits[name].cost)}`,
    );
  }

  it('charges both budgets for a model without a list price', async () => {
    await using team = await startTeam(withDefaultPrice());
    const call = { model: 'unheard-of', input: 'Hi', stream: true as const };
    const events = await team.clientOf('sk-ada').responses.create(call);

    const usage = { input_tokens: 1_000_000, output_tokens: 100_000 };
    const lastEvent = { type: 'response.completed', response: { model: call.model, usage } };
    team.provider.streams[0]?.end(`data: ${JSON.stringify(lastEvent)}\n\n`);
    for await (const { type } of events) assert.ok(type.startsWith('response.'));

    await team.untilPersonHas(35, 'sk-ada');
    await team.untilTeamHas(485);
  });
});

describe('the fallback to a cheaper model', () => {
  /** Changes the first route of the final file as the section says. */
  function withFallback(): string {
    const [, entry] = /`(\{ limit: budget, .+?)`/.exec(readPage(GUIDE).text) ?? [];
    const added = parse(readRecipe('Fall back to a cheaper model', GUIDE, 'yaml partial'));
    const lines = (settings: object): string => stringify(settings).replace(/^(?=.)/gm, '  ');
    return readFinalFile(GUIDE)
      .replace('[budget, parallel, requests, team]', `[${entry}, parallel, requests]`)
      .replace(/^upstreams:\n/m, `$&${lines(added.upstreams)}`)
      .replace(/^limits:\n/m, `$&${lines(added.limits)}`);
  }

  it('sends the calls above a budget to the own server, without any key', async () => {
    await using team = await startTeam(withFallback());
    await team.chat('sk-ada');
    await team.chat('sk-ada');
    await team.untilPersonHas(0, 'sk-ada');

    await team.chat('sk-ada');
    await team.chat('sk-bob');
    await assert.rejects(team.chat('sk-invented'), AuthenticationError);

    const credentials = team.own.calls.map(({ authorization }) => authorization);
    assert.deepEqual(credentials, [undefined]);
    assertOnlyTeamKey(team, 3);
  });
});
