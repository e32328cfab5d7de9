/** A call reserves at the price that its options select: surcharges, and fallbacks to other models. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { after, before, describe, it } from 'node:test';
import type { Reply } from '../../../support/clients/http.ts';
import { request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import type { Upstream } from '../../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { eventually } from '../../../support/time/eventually.ts';

/** A million tokens of output cost $5 at Haiku, and $25 at Opus. */
const HAIKU = 'claude-haiku-4-5';
const OPUS = 'claude-opus-5';
const BUDGET = { key: 'ip', rate: '$1/1d', cost: 'llm-price', reserve: 'max' };
const LIMITS = {
  list: BUDGET,
  auto: { ...BUDGET, reserve: 'auto', wait: '50ms' },
  own: { ...BUDGET, cost: { 'llm-price': { prices: [{ model: HAIKU, input: 1, output: 5 }] } } },
  tokens: { ...BUDGET, rate: '200000/1d', cost: 'llm-tokens' },
};

describe('the reservation of a call', () => {
  let upstream: Upstream;
  let app: RunningApp;
  const running: ServerResponse[] = [];

  before(async () => {
    upstream = await startUpstream((message, response) => {
      message.resume();
      if (message.url?.endsWith('?long')) running.push(response);
      else response.end();
    });
    app = await startInProcess({
      log: { level: 'error', access: 'off' },
      upstreams: { llm: { servers: [upstream.url] } },
      routes: Object.keys(LIMITS).map((name) => ({
        match: { path: `/${name}/*` },
        upstream: 'llm',
        limits: [name],
      })),
      limits: LIMITS,
    });
  });
  after(async () => {
    await app[Symbol.asyncDispose]();
    await upstream.close();
  });

  function post(path: string, body: string): Promise<Reply> {
    const headers = { 'Content-Type': 'application/json' };
    return request({ port: app.port, method: 'POST', path, headers, body });
  }

  /** Returns the bound that the refusal of a call with a million tokens names, without the input. */
  async function boundOf(limit: string, members: string, model = HAIKU): Promise<number> {
    const body = `{"model":"${model}","max_tokens":1000000,${members}}`;
    const reply = await post(`/${limit}/v1/messages`, body);
    const [, total, input] = /could \w+ \$?([\d.]+)\D+([\d.]+)/.exec(reply.text()) ?? [];
    return Number((Number(total) - Number(input)).toFixed(2));
  }

  it('includes the surcharges on a list price', async () => {
    for (const [members, dollars] of [
      ['"speed":"standard","inference_geo":"global"', 5],
      ['"speed":null,"metadata":{"speed":"fast"}', 5],
      ['"speed":"fast"', 10],
      ['"speed":"standard","speed":"fast"', 10],
      ['"inference_geo":"us"', 5.5],
      ['"speed":"fast","inference_geo":"us"', 11],
    ] as const) {
      assert.equal(await boundOf('list', members), dollars, members);
    }
  });

  it('keeps parallel calls from spending what a fast call may need', async () => {
    for (const [speed, status] of [
      ['standard', 200],
      ['fast', 429],
    ] as const) {
      // This maximum costs $0.60 at the standard speed.
      const body = JSON.stringify({ model: OPUS, max_tokens: 24_000, speed });
      const first = post('/auto/v1/messages?long', body);
      const response = await eventually('the first call arrives', () => running.pop());
      const second = await post('/auto/v1/messages', body);
      response.end();
      await first;
      assert.equal(second.status, status, speed);
    }
  });

  it('has no surcharge where the charge has none', async () => {
    assert.equal(await boundOf('own', '"speed":"fast"'), 5);
    assert.equal(await boundOf('tokens', '"speed":"fast"'), 1_000_000);
  });

  it('has the highest price and the highest maximum of its fallbacks', async () => {
    for (const [fallbacks, dollars] of [
      ['null', 5],
      ['"default"', 5],
      ['[null,1,{"model":1},{"model":"unknown"}]', 5],
      [`[{"model":"${HAIKU}"}, {"model":"${OPUS}"}]`, 25],
      [`[{"model":"${OPUS}"}],"speed":"fast","inference_geo":"us"`, 55],
      [`[{"model":"${OPUS}","speed":"standard"}],"speed":"fast"`, 25],
      [`[{"model":"${OPUS}","speed":"fast"}]`, 50],
      [`[{"model":"${HAIKU}","max_tokens":3000000}]`, 15],
    ] as const) {
      assert.equal(await boundOf('list', `"fallbacks":${fallbacks}`), dollars, fallbacks);
    }
    assert.equal(await boundOf('list', `"fallbacks":[{"model":"${HAIKU}"}]`, OPUS), 25);
  });
});
