/** Which canceled requests count as failures of their upstream. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import type { RequestEvent } from '../../../src/base/vocabulary/telemetry.ts';
import { ratesBetween } from '../../../src/extensions/dashboard/traffic/rates.ts';
import type { Passed } from '../../../src/limiter/deciding/request-decision.ts';
import { UNLIMITED } from '../../../src/limiter/deciding/request-decision.ts';
import type { DecideOptions, LimitSet, Outcome } from '../../../src/limiter/limit-set.ts';
import type { LimitedRequest } from '../../../src/request/limited-request.ts';
import { Metrics } from '../../../src/telemetry/metrics/metrics.ts';
import { RawClient, rawRequest } from '../../support/clients/raw-http.ts';
import { route, startProxyOnly, UPSTREAM } from '../../support/instances/proxy.ts';
import { noLimits } from '../../support/stand-ins/limit-set.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';

const get = (path: string): string => `GET ${path} HTTP/1.1\r\nHost: h\r\n\r\n`;

/**
 * Starts a proxy in front of an application that answers `/quick`, begins to answer `/download`,
 * and never answers other paths. Requests for `/queued` wait in a queue until `allow` is called.
 */
async function startSite(t: TestContext) {
  let arrived = 0;
  const upstream = await startUpstream((request, response) => {
    arrived++;
    if (request.url === '/quick') response.end('ok');
    if (request.url === '/download') response.write('first part');
  });
  t.after(() => upstream.close());

  const decided = Promise.withResolvers<Outcome>();
  const limits: LimitSet = {
    ...noLimits,
    mayWait: true,
    decide({ path }: LimitedRequest, { waiting }: DecideOptions = {}) {
      if (path !== '/queued') return UNLIMITED;
      arrived++;
      waiting?.onQueued?.();
      // Only one overload of `decide` may reroute, and the proxy always calls that overload.
      return decided.promise as Promise<Passed>;
    },
  };

  const { clock, skip } = manualMonotonicClock();
  const metrics = new Metrics({ version: '1', clock });
  t.after(() => metrics.close());
  metrics.declare({
    routes: [],
    limits: [],
    upstreams: [{ name: 'main', servers: [upstream.url] }],
  });
  const atStart = metrics.totals();
  const events: RequestEvent[] = [];
  const options = { servers: [upstream.url], routes: [route({ limits })] };
  const { gateway, port, snapshot } = await startProxyOnly(t, {
    ...options,
    clock,
    telemetry: {
      requestFinished(event) {
        events.push(event);
        metrics.requestFinished(event);
      },
    },
  });

  /** Runs an action, and waits until it has ended one request. */
  async function finish(action: () => unknown): Promise<void> {
    const before = events.length;
    await action();
    await eventually('the end of a request', () => events.length > before);
  }

  return {
    skip,
    events,
    failed: () => metrics.totals().requests.failed,
    failedShare: () => ratesBetween(atStart, metrics.totals(), 60).upstream('main').failedShare,
    responses: () => metrics.totals().upstreams.get('main')?.responses,
    reload: () => gateway.apply(snapshot(options)),
    quick: () => finish(() => rawRequest(t, port, get('/quick'))),
    cancel: (client: RawClient) => finish(() => client.socket.resetAndDestroy()),
    /** Sends a request, and waits until it has reached the application or the queue. */
    async send(request: string): Promise<RawClient> {
      const before = arrived;
      const client = await RawClient.open(t, port);
      client.send(request);
      await eventually('the request', () => arrived > before);
      return client;
    },
    /** Adds the upstream `spare`, which an alternative route can use. */
    addSpare(): void {
      const upstreams = ['main', 'spare'].map((name) => ({
        ...UPSTREAM,
        name,
        servers: [upstream.url],
      }));
      gateway.apply({ ...snapshot(options), upstreams });
    },
    /** Ends the wait in the queue, and waits until the request has reached the application. */
    async allow(outcome: Outcome = UNLIMITED): Promise<void> {
      const before = arrived;
      decided.resolve(outcome);
      await eventually('the forwarded request', () => arrived > before);
    },
  };
}

describe('a canceled request has failed', () => {
  it('if the application hangs from the start', async (t) => {
    const site = await startSite(t);
    for (let i = 0; i < 10; i++) {
      const visitor = await site.send(get('/'));
      site.skip(1_000);
      await site.cancel(visitor);
    }

    assert.equal(site.failed(), 10);
    assert.equal(site.failedShare(), 1);
    // Alerts on the error budget count the code `failed`.
    assert.partialDeepStrictEqual(site.responses(), { abandoned: 10, failed: 0 });
    assert.partialDeepStrictEqual(site.events[0], { status: 499, error: 'client_aborted' });
  });

  it('if the application still answers health checks', async (t) => {
    const site = await startSite(t);
    const visitor = await site.send(get('/'));
    await site.quick();
    await site.send(get('/'));
    site.skip(4_000);
    await site.cancel(visitor);
    assert.equal(site.failed(), 1);
  });

  it('if it has waited in a queue behind a request that hangs', async (t) => {
    const site = await startSite(t);
    await site.send(get('/'));
    site.skip(1_000);
    const visitor = await site.send(get('/queued'));
    site.skip(4_000);
    await site.cancel(visitor);
    assert.equal(site.failed(), 1);
    assert.equal(site.responses()?.abandoned, 1);
  });

  it('if it has left the queue only a moment ago', async (t) => {
    const site = await startSite(t);
    const visitor = await site.send(get('/queued'));
    site.skip(4_000);
    await site.allow();
    site.skip(10);
    await site.cancel(visitor);
    assert.equal(site.failed(), 1);
  });
});

describe('a canceled request has not failed', () => {
  it('if it has waited for less than a second', async (t) => {
    const site = await startSite(t);
    const visitor = await site.send(get('/'));
    site.skip(999);
    await site.cancel(visitor);
    assert.equal(site.failed(), 0);
  });

  it('if it is a download', async (t) => {
    const site = await startSite(t);
    const visitor = await site.send(get('/download'));
    await visitor.until((text) => text.includes('first part'));
    site.skip(4_000);
    await site.cancel(visitor);
    assert.equal(site.failed(), 0);
  });

  it('if it is an incomplete upload', async (t) => {
    const site = await startSite(t);
    const visitor = await site.send(
      'PUT / HTTP/1.1\r\nHost: h\r\nContent-Length: 9000000\r\n\r\nx',
    );
    site.skip(4_000);
    await site.cancel(visitor);
    assert.equal(site.failed(), 0);
  });

  it('if it is one of many long polls among other traffic, even after a reload', async (t) => {
    const site = await startSite(t);
    for (let i = 0; i < 5; i++) await site.send(get('/poll'));
    const poll = await site.send(get('/poll'));
    site.reload();
    site.skip(20_000);
    await site.quick();
    await site.cancel(poll);
    assert.equal(site.failed(), 0);
  });

  it('if it has waited in a queue while the application was idle', async (t) => {
    const site = await startSite(t);
    await site.quick();
    await site.cancel(await site.send(get('/')));
    const visitor = await site.send(get('/queued'));
    site.skip(4_000);
    await site.cancel(visitor);
    assert.equal(site.failed(), 0);
  });

  it('if it has only just gone from a queue to another upstream', async (t) => {
    const site = await startSite(t);
    site.addSpare();
    await site.send(get('/'));
    const visitor = await site.send(get('/queued'));
    site.skip(4_000);
    await site.allow({ kind: 'reroute', route: route({ upstream: 'spare' }) });
    site.skip(10);
    await site.cancel(visitor);
    assert.partialDeepStrictEqual(site.events[0], { upstream: 'spare', status: 499 });
    assert.equal(site.failed(), 0);
  });

  it('if it has waited in a queue while the application answered others', async (t) => {
    const site = await startSite(t);
    const visitor = await site.send(get('/queued'));
    await site.quick();
    await site.send(get('/poll'));
    site.skip(4_000);
    await site.cancel(visitor);
    assert.equal(site.failed(), 0);
  });
});
