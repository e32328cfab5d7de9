/** The memory of requests that wait, in a proxy with little memory for connections. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RequestDecision } from '../../src/limiter/request-decision.ts';
import { UNLIMITED } from '../../src/limiter/request-decision.ts';
import { isWhole, noLimits, RawClient, startGateway, startUpstream, until } from './helpers.ts';

/** Starts a proxy whose requests wait until `allow` is called. */
async function startWaiting(t: TestContext, connectionBytes: number) {
  const { origin } = await startUpstream(t, (request, response) => {
    request.resume().on('end', () => response.end('ok'));
  });
  const allowed = Promise.withResolvers<RequestDecision>();
  const signals: (AbortSignal | undefined)[] = [];
  const running = await startGateway(t, {
    servers: [origin],
    connectionBytes,
    limits: {
      ...noLimits,
      mayWait: true,
      decide(_request, _trace, _caller, waiting) {
        signals.push(waiting?.signal);
        waiting?.onQueued?.();
        return allowed.promise;
      },
    },
  });
  return { ...running, signals, allow: () => allowed.resolve(UNLIMITED) };
}

describe('the memory for connections', () => {
  it('includes waiting requests, which leave their queue when they are evicted', async (t) => {
    // This is enough for ten connections with ordinary requests.
    const { port, signals, event } = await startWaiting(t, 110_000);
    for (let count = 1; count <= 10; count++) {
      const client = await RawClient.open(t, port);
      client.send('GET / HTTP/1.1\r\nHost: h\r\n\r\n');
    }

    assert.equal((await event(0)).status, 503);
    assert.ok(signals.some((signal) => signal?.aborted));
  });

  it('is not exhausted by reading the bodies of waiting requests', async (t) => {
    const bodyBytes = 3_000_000;
    const { port, signals, allow } = await startWaiting(t, 2 * bodyBytes);
    const head = `POST / HTTP/1.1\r\nHost: h\r\nContent-Length: ${bodyBytes}\r\n\r\n`;
    const clients: RawClient[] = [];
    for (let count = 1; count <= 4; count++) {
      const client = await RawClient.open(t, port);
      client.send(head + 'x'.repeat(bodyBytes));
      clients.push(client);
      await until(() => signals.length === count, 'the request waits');
    }

    // An unbounded reader would have exceeded the memory by now.
    await sleep(200);
    assert.ok(signals.every((signal) => signal?.aborted === false));
    allow();
    for (const client of clients) assert.match(await client.until(isWhole), /^HTTP\/1.1 200/);
  });
});
