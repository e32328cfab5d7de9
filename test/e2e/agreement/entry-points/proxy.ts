/** The proxy, with its `usage` route and `explain`. Requests reach it over a real connection. */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { Agent, createServer, request as httpRequest } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { explainRequest } from '../../../../src/admin/explain.ts';
import type { Config } from '../../../../src/config/config.ts';
import type { Explanation } from '../../../../src/limiter/deciding/request-decision.ts';
import type { TimedRequest } from '../drawn-requests.ts';
import { HOST, headersOf, TRUSTED_PROXY } from '../drawn-requests.ts';
import type { Settings } from '../settings.ts';
import { configOfSettings, USAGE_PATH } from '../settings.ts';
import type { Answer, Play } from './entry-point.ts';
import { answerOf } from './entry-point.ts';
import { withInstance } from './test-instance.ts';

/** One rate in the response of the `usage` route. */
export interface Quota {
  readonly limit: string;
  readonly remaining: number;
  readonly bannedUntil?: string;
}

/** A running proxy. Each method first lets time pass until its request arrives. */
export interface TimedProxy {
  /** The milliseconds since the start. */
  elapsedMs(): number;
  send(request: TimedRequest): Promise<Answer>;
  /** Asks the `usage` route as the sender of a request. Returns undefined if it is refused. */
  usage(request: TimedRequest): Promise<readonly Quota[] | undefined>;
  explain(request: TimedRequest): Explanation;
}

/** Runs `use` with a new proxy and an upstream that responds with 200, and closes them. */
export async function withProxy<T>(
  settings: Settings,
  use: (proxy: TimedProxy) => Promise<T>,
): Promise<T> {
  await using upstream = createServer({ keepAliveTimeout: 0 }, (_, response) => response.end());
  await once(upstream.listen(0, '127.0.0.1'), 'listening');
  const { port } = upstream.address() as AddressInfo;
  return await withGateway(configOfSettings(settings, `http://127.0.0.1:${port}`), use);
}

function withGateway<T>(config: Config, use: (proxy: TimedProxy) => Promise<T>): Promise<T> {
  return withInstance(config, async ({ plane, clock, moveTo, finish }) => {
    const { host, port } = await plane.listen();
    const agent = new Agent({ keepAlive: true, maxSockets: 1 });

    async function exchange(request: TimedRequest): Promise<{ answer: Answer; body: string }> {
      moveTo(request);
      const { method, path } = request;
      const sent = httpRequest({ host, port, agent, method, path, headers: headersOf(request) });
      const [response] = (await finish(once(sent.end(), 'response'))) as [IncomingMessage];
      const answer = answerOf(Number(response.statusCode), response.rawHeaders);
      return { answer, body: await text(response) };
    }

    try {
      return await use({
        elapsedMs: () => clock.monotonic(),
        send: async (request) => (await exchange(request)).answer,
        async usage(request) {
          const { answer, body } = await exchange({ ...request, method: 'GET', path: USAGE_PATH });
          return answer.status === 200 ? JSON.parse(body).limits : undefined;
        },
        explain(request) {
          moveTo(request);
          return explainRequest(plane.gateway.router, {
            method: request.method,
            url: `http://${HOST}${request.path}`,
            headers: headersOf(request),
            clientIp: TRUSTED_PROXY,
          });
        },
      });
    } finally {
      agent.destroy();
    }
  });
}

export const playProxy: Play = (settings, requests) =>
  withProxy(settings, async (proxy) => {
    const answers: Answer[] = [];
    for (const request of requests) answers.push(await proxy.send(request));
    return answers;
  });
