/** The memory of requests that wait, in a proxy with little memory for connections. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { ANONYMOUS } from '../../src/customers/callers.ts';
import type { RequestDecision } from '../../src/limiter/deciding/request-decision.ts';
import { UNLIMITED } from '../../src/limiter/deciding/request-decision.ts';
import type { DecideOptions, LimitSet, Waiting } from '../../src/limiter/limit-set.ts';
import type { LimitedRequest } from '../../src/request/limited-request.ts';
import { isWhole, RawClient } from '../support/clients/raw-http.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { noLimits } from '../support/stand-ins/limit-set.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { letTimePass } from '../support/time/let-time-pass.ts';

/** Starts a proxy whose requests wait until `allow` is called. */
async function startWaiting(t: TestContext, connectionBytes: number) {
  const upstream = await startUpstream((request, response) => {
    request.resume().on('end', () => response.end('ok'));
  });
  t.after(() => upstream.close());
  const allowed = Promise.withResolvers<RequestDecision>();
  const signals: (AbortSignal | undefined)[] = [];
  const running = await startProxyOnly(t, {
    servers: [upstream.url],
    connectionBytes,
    limits: {
      ...noLimits,
      mayWait: true,
      decide(_request: LimitedRequest, { waiting }: DecideOptions = {}) {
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
      await eventually('the request waits', () => signals.length === count);
    }

    // An unbounded reader would have exceeded the memory by now.
    await letTimePass(200);
    assert.ok(signals.every((signal) => signal?.aborted === false));
    allow();
    for (const client of clients) assert.match(await client.until(isWhole), /^HTTP\/1.1 200/);
  });
});

describe('a reload that makes a waiting request start again', () => {
  /** Returns the fields of the body that the limits get before and after the reload. */
  async function fieldsAround(t: TestContext, pathAfter: string): Promise<unknown[]> {
    const fields: unknown[] = [];
    let waiting: Waiting | undefined;
    const limitsReading = (path: string): LimitSet => ({
      ...noLimits,
      mayWait: true,
      body: { isRequired: true, paths: [path], keyAndConditionPaths: [], needsFiles: false },
      // A request whose token has to be verified always starts again.
      identify: async () => ANONYMOUS,
      decide(request: LimitedRequest, options?: DecideOptions) {
        fields.push(request.body);
        waiting = options?.waiting;
        return new Promise<RequestDecision>(() => {});
      },
    });
    const { gateway, port, snapshot } = await startProxyOnly(t, { limits: limitsReading('a') });
    const client = await RawClient.open(t, port);
    client.send('POST / HTTP/1.1\r\nHost: h\r\nContent-Type: application/json\r\n');
    client.send('Content-Length: 7\r\n\r\n{"a":1}');
    await eventually('the request waits', () => fields.length === 1);

    gateway.apply(snapshot({ limits: limitsReading(pathAfter) }));
    waiting?.current?.();
    await eventually('the request waits again', () => fields.length === 2);
    return fields;
  }

  it('does not parse its body again', async (t) => {
    const [before, after] = await fieldsAround(t, 'a');
    assert.ok(before !== undefined && after === before);
  });

  it('parses its body again if the limits read other fields', async (t) => {
    const [before, after] = await fieldsAround(t, 'b');
    assert.ok(after !== undefined && after !== before);
  });
});
