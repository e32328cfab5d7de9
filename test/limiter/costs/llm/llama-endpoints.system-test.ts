/** The own endpoints of a real llama.cpp are charged what it reports. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { request } from '../../../support/clients/http.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { startLlmServer } from '../../../support/servers/llm-server.ts';
import { eventually } from '../../../support/time/eventually.ts';

const QUOTA = 100_000;

interface Result {
  readonly tokens_evaluated: number;
  readonly tokens_predicted: number;
}

test('the own API of llama.cpp is charged exactly', async () => {
  await using server = await startLlmServer();
  await using app = await startInProcess({
    log: { level: 'error', access: 'off' },
    upstreams: { llm: { servers: [server.origin] } },
    routes: [{ upstream: 'llm', limits: ['tokens'] }],
    limits: { tokens: { key: 'global', rate: `${QUOTA}/1h`, cost: 'llm-tokens' } },
  });
  const post = async (path: string, fields: object): Promise<string> => {
    const headers = { 'Content-Type': 'application/json' };
    const body = JSON.stringify(fields);
    const reply = await request({ port: app.port, method: 'POST', path, headers, body });
    assert.equal(reply.status, 200, reply.text());
    return reply.text();
  };

  await post('/tokenize', { content: 'one two' });
  const single = await post('/completion', { prompt: 'one two' });
  const several = await post('/completion', { prompt: ['one two', 'three'] });
  const stream = await post('/completion', { prompt: 'one two', stream: true });
  const filtered = await post('/completion', {
    prompt: 'one two',
    n_predict: 3,
    response_fields: ['content', 'tokens_evaluated', 'tokens_predicted'],
  });

  const lastEvent = stream.slice(stream.lastIndexOf('data: ') + 'data: '.length);
  const results: Result[] = [single, several, lastEvent, filtered].flatMap((json) =>
    JSON.parse(json),
  );
  const total = results.reduce((sum, one) => sum + one.tokens_evaluated + one.tokens_predicted, 0);
  assert.equal(results.length, 5);
  await eventually(`${total} tokens are charged`, async () => {
    const reply = await request({ port: app.adminPort, path: '/v1/limits/tokens/keys/global' });
    return JSON.parse(reply.text()).counters[0].remaining === QUOTA - total || undefined;
  });
});
