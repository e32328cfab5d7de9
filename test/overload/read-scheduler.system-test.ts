import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import type { Clock } from '../../src/base/clock.ts';
import { systemClock } from '../../src/base/clock.ts';
import { ANONYMOUS } from '../../src/customers/callers.ts';
import { ERROR } from '../../src/http/http2/frames.ts';
import { UNLIMITED } from '../../src/limiter/deciding/request-decision.ts';
import type { LimitSet } from '../../src/limiter/limit-set.ts';
import type { Service } from '../../src/proxy/service.ts';
import type { NeededBody } from '../../src/request/body/request-fields.ts';
import { RawClient } from '../support/clients/raw-http.ts';
import {
  END_HEADERS,
  END_STREAM,
  FRAMES,
  frame,
  GET,
  get,
  headerBlock,
  headers,
  POST,
  PREFACE,
  RawHttp2Client,
  uint32,
} from '../support/clients/raw-http2.ts';
import type { ProxyOptions } from '../support/instances/proxy.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { DENIED, limitSet } from '../support/stand-ins/limit-set.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { manualMonotonicClock } from '../support/time/manual-monotonic-clock.ts';

/** The work for this path gets a high estimate, because the path is not ASCII. */
const LONG_PATH = `/\xff${'a'.repeat(3_999)}`;
/** The most requests with {@link LONG_PATH} that one address may begin in an iteration. */
const LONG_PATHS_PER_ITERATION = 12;
/** The limits take {@link SLOW_MS} for this path, although its estimate is small. */
const SLOW_PATH = '/slow';
const SLOW_MS = 10;
/** The most requests with {@link SLOW_PATH} that fit into the 25 ms of an address. */
const SLOW_PATHS_PER_ITERATION = 3;
const PING = frame(FRAMES.ping, 0, 0, '12345678');
const CANCEL = uint32(8);

function ids(count: number): number[] {
  return Array.from({ length: count }, (_, index) => 2 * index + 1);
}

/** Requests for {@link LONG_PATH}. All but the first refer to it with one byte. */
function longPaths(count: number): string {
  const start = headerBlock([':method', 'GET', ':scheme', 'http', ':authority', 'h']);
  const indexed = `\x40${headerBlock([':path', LONG_PATH]).slice(1)}`;
  const request = (id: number): string =>
    frame(FRAMES.headers, END_STREAM | END_HEADERS, id, start + (id === 1 ? indexed : '\xbe'));
  return ids(count).map(request).join('');
}

function http1(path: string): string {
  return `GET ${path} HTTP/1.1\r\nHost: h\r\n\r\n`;
}

interface Options extends ProxyOptions {
  readonly limitChanges?: Partial<LimitSet>;
}

/**
 * Starts a gateway that allows a PUT, never decides on a POST, and denies all other requests. After
 * `holdIteration`, only the test ends iterations and runs timers, so all input arrives in one
 * iteration.
 */
async function start(t: TestContext, { limitChanges, ...options }: Options = {}) {
  const { clock: stopped, skip } = manualMonotonicClock();
  let tasks: (() => void)[] | undefined;
  let tick = (): void => {};
  const clock: Clock = {
    ...stopped,
    endOfIteration: (task) => void (tasks?.push(task) ?? systemClock.endOfIteration(task)),
    every(ms, task) {
      tick = task;
      return { cancel: stopped.every(ms, () => tasks === undefined && task()).cancel };
    },
  };
  const runFreely = (): void => {
    for (const task of tasks ?? []) systemClock.endOfIteration(task);
    tasks = undefined;
  };
  t.after(runFreely);

  /** The paths of the requests that have begun, without those of the visitor. */
  const begun: string[] = [];
  let visits = 0;
  const limits = limitSet(({ method, path }) => {
    if (path === '/visitor') visits++;
    else begun.push(path);
    if (path === SLOW_PATH) skip(SLOW_MS);
    if (method === 'PUT') return UNLIMITED;
    return method === 'POST' ? new Promise(() => {}) : DENIED;
  });
  const running = await startProxyOnly(t, {
    clock,
    limits: { ...limits, ...limitChanges },
    ...options,
  });

  let hasNewVisitor = false;
  const endOneIteration = (): number => {
    const before = begun.length;
    hasNewVisitor = false;
    for (const task of tasks?.splice(0) ?? []) task();
    return begun.length - before;
  };

  return {
    ...running,
    begun,
    runFreely,
    holdIteration(): void {
      tasks = [];
    },
    skip,
    endOneIteration,
    /**
     * Ends the iteration, and returns how many requests begin as a result. After a visitor, an
     * iteration without a new connection has to follow, before waiting connections continue.
     */
    endIteration(): number {
      return (hasNewVisitor ? endOneIteration() : 0) + endOneIteration();
    },
    /** Lets time pass without the end of an iteration, and checks the timeouts. */
    stall(ms: number): void {
      skip(ms);
      for (let ticks = 0; ticks < 10; ticks++) tick();
    },
    /** Waits until the gateway has seen what was sent, because it has read a later visitor. */
    async visit(): Promise<void> {
      const earlier = visits;
      const visitor = await RawClient.open(t, running.port, '127.0.0.1');
      visitor.send(`PROXY TCP4 192.0.2.9 192.0.2.1 1 1\r\n${http1('/visitor')}`);
      await eventually('the visitor', () => visits > earlier);
      visitor.socket.destroy();
      hasNewVisitor = true;
    },
    /** Opens a connection of the one address whose work the tests count. */
    async open(): Promise<RawHttp2Client> {
      const client = new RawHttp2Client(
        (await RawClient.open(t, running.port)).socket.setNoDelay(),
      );
      client.send('PROXY TCP4 192.0.2.7 192.0.2.1 1 1\r\n');
      return client;
    },
  };
}

type Target = Awaited<ReturnType<typeof start>>;

/** The PROXY protocol gives clients their addresses, also where loopback has only one. */
function startBehindProxy(t: TestContext, options: Options = {}): Promise<Target> {
  const server = { ...options.server, proxyProtocol: true };
  return start(t, { ...options, server, trustedProxies: ['127.0.0.1'] });
}

async function openHttp2(target: Target): Promise<RawHttp2Client> {
  const client = await target.open();
  client.send(PREFACE + frame(FRAMES.settings, 0, 0));
  await client.frame(FRAMES.settings);
  return client;
}

function openMany(target: Target, count: number): Promise<RawHttp2Client[]> {
  return Promise.all(ids(count).map(() => openHttp2(target)));
}

/** Begins an iteration in which the address has no work left. */
async function useUpBudget(target: Target): Promise<void> {
  const flooder = await openHttp2(target);
  target.holdIteration();
  flooder.send(longPaths(LONG_PATHS_PER_ITERATION + 1));
  await target.visit();
}

function responses(client: RawClient): number {
  return client.text.split('HTTP/1.1 429').length - 1;
}

describe('one address begins a bounded number of requests in an iteration', () => {
  test('with long paths by index on many HTTP/2 connections', async (t) => {
    const target = await startBehindProxy(t);
    const clients = await openMany(target, 10);

    target.holdIteration();
    for (const client of clients) client.send(longPaths(10));
    await target.visit();

    assert.equal(target.begun.length, LONG_PATHS_PER_ITERATION);
    while (target.begun.length < 100) {
      const count = target.endIteration();
      assert.ok(
        count > 0 && count <= LONG_PATHS_PER_ITERATION,
        `${count} requests in an iteration`,
      );
    }
    target.runFreely();
    for (const client of clients) assert.equal(await client.status(19), 429);
  });

  test('with pipelined HTTP/1.1 requests', async (t) => {
    const target = await startBehindProxy(t);
    const client = await target.open();

    target.holdIteration();
    client.send(http1(LONG_PATH).repeat(100));
    await target.visit();

    assert.equal(target.begun.length, LONG_PATHS_PER_ITERATION);
    target.runFreely();
    await eventually('all responses', () => responses(client) === 100);
  });

  test('with one long path on each of many HTTP/1.1 connections', async (t) => {
    const target = await startBehindProxy(t);
    const clients = await Promise.all(ids(30).map(() => target.open()));

    target.holdIteration();
    for (const client of clients) client.send(http1(LONG_PATH));
    await target.visit();

    assert.equal(target.begun.length, LONG_PATHS_PER_ITERATION);
    assert.equal(target.endIteration(), LONG_PATHS_PER_ITERATION);
    target.runFreely();
    await eventually('all responses', () => clients.every((client) => responses(client) === 1));
  });

  test('with headers that are too large to begin a request', async (t) => {
    const target = await startBehindProxy(t);
    const clients = await openMany(target, 20);
    const field = `\x40${headerBlock(['x', 'x'.repeat(4_000)]).slice(1)}`;
    const request = (id: number): string =>
      frame(
        FRAMES.headers,
        END_STREAM | END_HEADERS,
        id,
        (id === 1 ? field : '') + '\xbe'.repeat(9),
      );
    const refused = (): number => target.events.filter(({ status }) => status === 431).length;

    target.holdIteration();
    for (const client of clients) client.send(ids(15).map(request).join(''));
    await target.visit();

    assert.ok(refused() <= 100, `${refused()} headers in an iteration`);
    target.runFreely();
    await eventually('all refusals', () => refused() === 300);
  });
});

describe('an address is charged with the time that its requests take', () => {
  const REQUESTS = 12;
  const BODY = '{}';
  const NEEDED_BODY: NeededBody = { paths: ['user'], keyAndConditionPaths: [], isRequired: true };
  const UPLOAD =
    `PATCH ${SLOW_PATH} HTTP/1.1\r\nHost: h\r\nContent-Type: application/json\r\n` +
    `Content-Length: ${BODY.length}\r\n\r\n`;

  function openAll(target: Target): Promise<RawHttp2Client[]> {
    return Promise.all(ids(REQUESTS).map(() => target.open()));
  }

  /** Asserts the bound in the current iteration and in the next, and that no request is lost. */
  async function assertBounded(target: Target): Promise<void> {
    await target.visit();
    assert.equal(target.begun.length, SLOW_PATHS_PER_ITERATION);
    assert.equal(target.endIteration(), SLOW_PATHS_PER_ITERATION);

    target.runFreely();
    const denials = (): number =>
      target.events.filter(({ path, status }) => path === SLOW_PATH && status === 429).length;
    await eventually('all responses', () => denials() === REQUESTS);
  }

  test('with HTTP/1.1', async (t) => {
    const target = await startBehindProxy(t);
    const clients = await openAll(target);

    target.holdIteration();
    for (const client of clients) client.send(http1(SLOW_PATH));

    await assertBounded(target);
  });

  test('with HTTP/2', async (t) => {
    const target = await startBehindProxy(t);
    const client = await openHttp2(target);

    target.holdIteration();
    for (const id of ids(REQUESTS)) client.send(get(id, SLOW_PATH));

    await assertBounded(target);
  });

  test('on the listener of a service, such as forward auth', async (t) => {
    const target = await startBehindProxy(t);
    let served = 0;
    const service: Service = (_request, _client, respond) => {
      served++;
      target.skip(SLOW_MS);
      respond(429, [], '');
    };
    const { port } = await target.gateway.serveAt({ host: '127.0.0.1', port: 0 }, service, 'test');
    const client = await RawClient.open(t, port);

    target.holdIteration();
    client.send(http1('/').repeat(REQUESTS));
    await eventually('the first request', () => served > 0);
    await target.visit();

    assert.equal(served, SLOW_PATHS_PER_ITERATION);
    target.runFreely();
    await eventually('all responses', () => responses(client) === REQUESTS);
  });

  const limitsThatAwaitBodies: Record<string, Partial<LimitSet>> = {
    'a fair limit': { hasFair: true },
    'a limit that reads the body': { body: NEEDED_BODY },
  };
  for (const [name, limitChanges] of Object.entries(limitsThatAwaitBodies)) {
    test(`under ${name}, if each body arrives with its header`, async (t) => {
      const target = await startBehindProxy(t, { limitChanges });
      const clients = await openAll(target);

      target.holdIteration();
      for (const client of clients) client.send(UPLOAD + BODY);
      await target.visit();

      assert.equal(target.begun.length, SLOW_PATHS_PER_ITERATION);
      target.runFreely();
      await eventually('all responses', () => clients.every((client) => responses(client) === 1));
    });

    test(`under ${name}, if all bodies arrive later and together`, async (t) => {
      const target = await startBehindProxy(t, { limitChanges });
      const clients = await openAll(target);
      for (const client of clients) client.send(UPLOAD);
      await target.visit();

      target.holdIteration();
      for (const client of clients) client.send(BODY);
      await target.visit();
      assert.equal(target.begun.length, SLOW_PATHS_PER_ITERATION);

      target.endIteration();
      await target.visit();
      assert.equal(target.begun.length, 2 * SLOW_PATHS_PER_ITERATION);
      target.runFreely();
      await eventually('all responses', () => clients.every((client) => responses(client) === 1));
    });
  }

  test('for the checks that precede their bodies', async (t) => {
    let checks = 0;
    const deniesWithoutBody = async (): Promise<undefined> => {
      checks++;
      target.skip(SLOW_MS);
    };
    const target = await startBehindProxy(t, {
      limitChanges: { hasFair: true, deniesWithoutBody },
    });
    const clients = await openAll(target);

    target.holdIteration();
    for (const client of clients) client.send(UPLOAD);
    await target.visit();
    target.endOneIteration();

    assert.equal(checks, SLOW_PATHS_PER_ITERATION);
    target.runFreely();
    await eventually('all checks', () => checks === REQUESTS);
  });

  /** Sends requests, and ends the verification of all their tokens in the same iteration. */
  async function verifyTogether(t: TestContext) {
    const verification = Promise.withResolvers<typeof ANONYMOUS>();
    const identify: LimitSet['identify'] = ({ path }) =>
      path === SLOW_PATH ? verification.promise : ANONYMOUS;
    const target = await startBehindProxy(t, { limitChanges: { identify } });
    const client = await openHttp2(target);
    for (const id of ids(REQUESTS)) client.send(get(id, SLOW_PATH));
    await target.visit();

    target.holdIteration();
    verification.resolve(ANONYMOUS);
    return { target, client };
  }

  test('after their tokens were verified', async (t) => {
    const { target } = await verifyTogether(t);

    await assertBounded(target);
  });

  test('and requests that wait for the budget are dropped when their client leaves', async (t) => {
    const { target, client } = await verifyTogether(t);

    client.socket.resetAndDestroy();
    await eventually('the disconnect', () => target.events.some(({ status }) => status === 499));

    assert.equal(target.endIteration(), 0);
    assert.equal(target.begun.length, SLOW_PATHS_PER_ITERATION);
  });

  test('and a pause of the process delays it only until the next iteration', async (t) => {
    const identify: LimitSet['identify'] = ({ path }) => {
      if (path === '/pause') target.skip(5_000);
      return ANONYMOUS;
    };
    const target = await startBehindProxy(t, { limitChanges: { identify } });
    const client = await target.open();

    target.holdIteration();
    client.send(http1('/pause') + http1('/').repeat(100));
    await target.visit();

    assert.equal(target.begun.length, 1);
    assert.equal(target.endIteration(), 100);
  });
});

test('bodies in tiny chunks use up the budget of their address, and arrive later', async (t) => {
  await using upstream = await startUpstream((request, response) => {
    let bytes = 0;
    request.on('data', (chunk) => (bytes += chunk.length));
    request.on('end', () => response.end(`${bytes} bytes`));
  });
  const target = await startBehindProxy(t, { servers: [upstream.url] });
  const clients = await Promise.all(ids(30).map(() => target.open()));
  const neighbor = await target.open();
  for (const client of clients)
    client.send('PUT / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n');
  await eventually('the headers', () => target.begun.length === clients.length);

  target.holdIteration();
  for (const client of clients) client.send(`${'1\r\nx\r\n'.repeat(8_000)}0\r\n\r\n`);
  await target.visit();
  neighbor.send(http1('/neighbor'));
  await target.visit();

  assert.ok(!target.begun.includes('/neighbor'));
  target.runFreely();
  for (const client of clients) await client.until((text) => text.endsWith('8000 bytes'));
});

test('the requests of a load balancer still fill a batch to Redis in each iteration', async (t) => {
  const target = await startBehindProxy(t);
  const clients = await openMany(target, 60);
  const fields = [...GET, 'user-agent', 'u'.repeat(120), 'cookie', 'c'.repeat(700)];
  const requests = ids(15).map((id) => headers(id, fields));

  target.holdIteration();
  for (const client of clients) client.send(requests.join(''));
  await target.visit();

  for (const count of [target.begun.length, target.endIteration()])
    assert.ok(count >= 256, `${count} requests in an iteration`);
});

test('the connections of an address are served in round-robin order', async (t) => {
  const target = await startBehindProxy(t);
  const flooders = await openMany(target, 3);
  const neighbor = await openHttp2(target);
  target.holdIteration();
  for (const flooder of flooders) flooder.send(longPaths(15));
  await target.visit();
  neighbor.send(get(1, '/neighbor'));
  await target.visit();

  target.endIteration();

  assert.equal(target.begun.indexOf('/neighbor'), LONG_PATHS_PER_ITERATION + flooders.length);
});

describe('while a new connection arrives in each iteration', () => {
  /**
   * Ends iterations until requests of a flood continue, and returns how many visitors were served.
   */
  async function visitorsBeforeFlood(t: TestContext, iterationMs: number): Promise<number> {
    const target = await startBehindProxy(t);
    await useUpBudget(target);

    let visitors = 1;
    for (; target.endOneIteration() === 0; visitors++) {
      assert.ok(visitors < 1_000, 'the open connection starves');
      target.skip(iterationMs);
      await target.visit();
    }
    return visitors;
  }

  test('a flood pauses for many iterations, but not forever', async (t) => {
    assert.equal(await visitorsBeforeFlood(t, 0), 129);
  });

  test('a flood pauses for few iterations if they are long', async (t) => {
    assert.equal(await visitorsBeforeFlood(t, 25), 3);
  });

  test('a flood that stays below the bound of each iteration pauses, too', async (t) => {
    const target = await startBehindProxy(t);
    const flooders = await openMany(target, 6);
    target.holdIteration();

    for (const flooder of flooders) {
      flooder.send(longPaths(LONG_PATHS_PER_ITERATION / 2));
      await target.visit();
      target.endOneIteration();
    }

    assert.equal(target.begun.length, LONG_PATHS_PER_ITERATION);
  });

  test('a load balancer with one request on each connection does not wait', async (t) => {
    const target = await startBehindProxy(t);
    target.holdIteration();

    for (let sent = 1; sent <= 400; sent++) {
      const client = await target.open();
      client.send(`GET / HTTP/1.1\r\nHost: h\r\nCookie: ${'c'.repeat(4_000)}\r\n\r\n`);
      await eventually('the request', () => target.begun.length === sent);
      client.socket.destroy();
      target.endOneIteration();
    }
  });
});

describe('a wait for a new budget', () => {
  test('causes no timeout', async (t) => {
    const target = await startBehindProxy(t, { server: { minBodyRate: 0 } });
    const http2Client = await openHttp2(target);
    const http1Client = await target.open();
    await useUpBudget(target);
    http2Client.send(get(1));
    http1Client.send('GET / HTTP/1.1\r\n');
    await target.visit();

    target.stall(100_000);
    target.endIteration();
    target.stall(0);

    target.runFreely();
    http1Client.send('Host: h\r\n\r\n');
    assert.equal(await http2Client.status(1), 429);
    assert.match(await http1Client.until((text) => text !== ''), /^HTTP\/1.1 429/);
  });

  test('does not count toward the time limits of an upload', async (t) => {
    const target = await startBehindProxy(t);
    const client = await openHttp2(target);
    client.send(headers(1, POST, 0) + PING);
    await client.frame(FRAMES.ping);
    await useUpBudget(target);
    client.send(get(3, '/other'));
    await target.visit();

    target.stall(100_000);
    target.endIteration();
    target.stall(0);

    target.runFreely();
    assert.equal(await client.status(3), 429);
    assert.deepEqual(client.ofType(FRAMES.headers, 1), []);
  });

  test('keeps the input apart from that of other connections', async (t) => {
    const target = await start(t);
    const clients = await Promise.all(ids(8).map(() => RawClient.open(t, target.port)));
    const paths = clients.map((_, index) => `/${index}${'a'.repeat(4_000)}`);

    for (const [index, client] of clients.entries())
      client.send(http1(paths[index] ?? '').repeat(100));

    await eventually('all requests', () => target.begun.length === 800);
    for (const path of paths)
      assert.equal(target.begun.filter((each) => each === path).length, 100);
  });

  test('does not make canceled requests look like a flood', async (t) => {
    const target = await startBehindProxy(t);
    const client = await openHttp2(target);
    await useUpBudget(target);
    const canceled = ids(600).map((id) => headers(id, POST) + frame(FRAMES.reset, 0, id, CANCEL));
    client.send(canceled.join('') + get(3_001));
    await target.visit();

    target.stall(1_000);
    target.runFreely();

    assert.equal(await client.status(3_001), 429);

    // Once the connection has caught up, the same resets are an attack.
    target.stall(1_001);
    const attack = ids(1_200).map((id) => id + 4_000);
    client.send(
      attack.map((id) => headers(id, POST) + frame(FRAMES.reset, 0, id, CANCEL)).join(''),
    );
    assert.equal(await client.goawayError(), ERROR.enhanceYourCalm);
  });

  test('does not delay the frames of running streams', async (t) => {
    const target = await startBehindProxy(t);
    const client = await openHttp2(target);
    await useUpBudget(target);

    client.send(frame(FRAMES.data, 0, 0, 'DATA needs a stream'));

    assert.equal(await client.goawayError(), ERROR.protocol);
  });

  test('keeps a connection from being closed to make room', async (t) => {
    const target = await startBehindProxy(t, { server: { maxConnectionsPerClient: 2 } });
    const client = await target.open();
    await useUpBudget(target);
    client.send(http1('/'));
    await target.visit();

    await target.open();
    await target.visit();
    target.runFreely();

    await client.until(() => responses(client) === 1);
  });

  test('lets a connection be closed to make room again afterwards', async (t) => {
    const target = await startBehindProxy(t, { server: { maxConnectionsPerClient: 2 } });
    const client = await target.open();
    const flooder = await openHttp2(target);
    flooder.send(headers(1, POST, 0) + PING);
    await flooder.frame(FRAMES.ping);
    target.holdIteration();
    client.send(`${http1(LONG_PATH).repeat(LONG_PATHS_PER_ITERATION)}GET / HTTP/1.1\r\n`);
    await target.visit();
    target.endIteration();
    target.runFreely();

    const newcomer = await target.open();
    newcomer.send(http1('/'));

    assert.match(await newcomer.until((text) => text !== ''), /^HTTP\/1.1 429/);
  });

  test('leaves its address the whole bound for the rest of the next iteration', async (t) => {
    const target = await startBehindProxy(t);
    const client = await openHttp2(target);
    await useUpBudget(target);
    assert.equal(target.endIteration(), 1);
    const before = target.begun.length;

    client.send(longPaths(LONG_PATHS_PER_ITERATION - 1));
    await target.visit();

    assert.equal(target.begun.length - before, LONG_PATHS_PER_ITERATION - 1);
  });

  test('loses no request of a client that has ended its input', async (t) => {
    const target = await startBehindProxy(t);
    const client = await target.open();
    await useUpBudget(target);

    client.socket.end(http1('/').repeat(3));
    await target.visit();
    target.runFreely();

    await client.closed();
    assert.equal(responses(client), 3);
  });

  test('lets a new connection begin with HTTP/2', async (t) => {
    const target = await startBehindProxy(t);
    await useUpBudget(target);
    const client = await target.open();
    client.send(PREFACE + frame(FRAMES.settings, 0, 0) + get(1));
    await target.visit();

    target.runFreely();
    assert.equal(await client.status(1), 429);
    client.send(PING);
    await client.frame(FRAMES.ping);
  });

  test('counts the unread input as memory', async (t) => {
    const closed: string[] = [];
    const target = await startBehindProxy(t, {
      connectionBytes: 400_000,
      telemetry: { connectionClosed: (reason) => void closed.push(reason) },
    });
    const clients = await openMany(target, 20);
    await useUpBudget(target);

    for (const client of clients) client.send(get(1, `/${'a'.repeat(10_000)}`).repeat(3));
    await target.visit();
    target.stall(0);

    assert.ok(closed.includes('memory'));
  });
});

test('a request ends with an empty DATA frame after which its connection pauses', async (t) => {
  const target = await start(t);
  const client = await RawHttp2Client.connect(t, target.port);
  client.send(headers(1, [...POST, 'content-length', '2000'], 0) + PING);
  await client.frame(FRAMES.ping);

  // The request is shorter than announced, so a reset shows that its end was noticed.
  client.send(frame(FRAMES.data, 0, 1, 'x').repeat(999) + frame(FRAMES.data, END_STREAM, 1));

  assert.equal(await client.resetError(1), ERROR.protocol);
});
