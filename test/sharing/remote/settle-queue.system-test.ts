/** Refunds for requests that end while a real Redis is unavailable. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { metric } from '../../support/instances/metrics.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const QUOTA = 100_000;
/** It is below the first guess of an instance, so that there is something to refund. */
const COST = 3;
const KEEPS_DATA = ['--appendonly', 'yes', '--appendfsync', 'always'];

/** Starts a gateway with one request in flight, whose reservation Redis has charged. */
async function startRequest(redisArgs: readonly string[]) {
  const stack = new AsyncDisposableStack();
  const redis = stack.use(await startRedis({ args: redisArgs }));
  const arrived = Promise.withResolvers<ServerResponse>();
  const upstream = stack.use(await startUpstream((_, response) => arrived.resolve(response)));
  const quota = { key: 'global', rate: `${QUOTA}/1mo`, cost: { response: 'header:x-credits' } };
  const config = {
    log: { access: 'off' },
    redis: { url: redis.url, timeout: PATIENCE },
    upstreams: { app: { servers: [upstream.url] } },
    routes: [{ upstream: 'app', limits: ['quota'] }],
    limits: { quota: { ...quota, sharing: 'redis', calendar: MID_MONTH } },
  };
  const gateway = stack.use(await startInProcess(config));

  const reply = request({ port: gateway.port });
  const response = await arrived.promise;

  return {
    redis,
    logged: (text: string): boolean => JSON.stringify(logLines(gateway)).includes(text),
    uncertain: (): Promise<number> => metric(gateway.adminUrl, /^sluice_uncertain_charges_total/),
    async endRequest(): Promise<void> {
      response.writeHead(200, { 'x-credits': COST }).end();
      await reply;
    },
    /** Returns NaN while Redis is unavailable. */
    async charged(): Promise<number> {
      const found = await fetch(`${gateway.adminUrl}/v1/limits/quota/keys/global`);
      const text = await found.text();
      return QUOTA - Number(/"remaining":(\d+)/.exec(text)?.[1]);
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

describe('the refund of a reservation', { concurrency: true }, () => {
  it('is sent when Redis is back with its data', async () => {
    await using fixture = await startRequest(KEEPS_DATA);
    assert.ok((await fixture.charged()) > COST);

    await fixture.redis.kill9();
    await eventually('the outage is noticed', () => fixture.logged('redis: connection failed'));
    await fixture.endRequest();
    await fixture.redis.restart();

    await eventually('only the cost is charged', async () => (await fixture.charged()) === COST);
    assert.equal(await fixture.uncertain(), 0);
  });

  it('is dropped and reported when Redis is back without the charge', async () => {
    await using fixture = await startRequest([]);

    await fixture.redis.kill9();
    await eventually('the outage is noticed', () => fixture.logged('redis: connection failed'));
    await fixture.endRequest();
    await fixture.redis.restart();

    await eventually('the loss is reported', async () => (await fixture.uncertain()) === 1);
    await eventually('the cost is restored', async () => (await fixture.charged()) === COST);
  });

  it('is reported if it was sent to a Redis that never replies', async () => {
    await using fixture = await startRequest(KEEPS_DATA);

    fixture.redis.freeze();
    await fixture.endRequest();
    assert.equal(await fixture.uncertain(), 0);
    await fixture.redis.kill9();

    await eventually('the refund is reported', async () => (await fixture.uncertain()) === 1);
    assert.ok(fixture.logged('redis: some counters may be wrong'));
  });
});
