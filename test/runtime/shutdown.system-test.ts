/**
 * How an instance stops: it finishes requests, then exits, whatever its dependencies and clients
 * do.
 */
import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { after, before, describe, it } from 'node:test';
import { formatRequest, HttpConnection, request } from '../support/clients/http.ts';
import { startInProcess } from '../support/instances/app.ts';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { freePort } from '../support/machine/free-port.ts';
import type { Redis } from '../support/servers/redis.ts';
import { startRedis } from '../support/servers/redis.ts';
import type { Upstream } from '../support/stand-ins/upstream.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';

async function refusesConnections(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1');
  try {
    return await new Promise<boolean>((resolve) => {
      socket.once('connect', () => resolve(false));
      socket.once('error', () => resolve(true));
    });
  } finally {
    socket.destroy();
  }
}

/** No other test takes this port after the instance has closed it. */
const onOwnPort = async (): Promise<object> => ({ listen: `127.0.0.1:${await freePort()}` });

const isReady = async ({ adminPort }: Pick<Gateway, 'adminPort'>): Promise<boolean> =>
  (await request({ port: adminPort, path: '/readyz' })).status === 200;

describe('an instance that stops', () => {
  let redis: Redis;
  /** Responds immediately, except to `/slow`, which waits for `finishSlow`. */
  let upstream: Upstream;
  let finishSlow: () => void;
  let slow = 0;
  before(async () => {
    redis = await startRedis();
    const { promise, resolve } = Promise.withResolvers<void>();
    finishSlow = resolve;
    upstream = await startUpstream(async ({ url }, response) => {
      if (url === '/slow') {
        slow++;
        await promise;
      }
      response.end('finished');
    });
  });
  after(async () => {
    await upstream.close();
    await redis.stop();
  });

  const config = (more: object = {}): object => ({
    listen: '127.0.0.1:0',
    admin: { listen: '127.0.0.1:0' },
    upstreams: { app: { servers: [upstream.url] } },
    routes: [{ upstream: 'app', limits: ['l'] }],
    limits: { l: { key: 'ip', rate: '1000/1m' } },
    ...more,
  });

  it('on SIGTERM finishes requests, accepts no new connections, and exits with 0', async () => {
    await using gateway = await startAsChildProcess({ config: config(await onOwnPort()) });
    const running = request({ port: gateway.port, path: '/slow' });
    await eventually('the request is in flight', () => slow > 0);
    gateway.signal('SIGTERM');
    await eventually('it is not ready', async () => !(await isReady(gateway)));
    assert.equal((await request({ port: gateway.adminPort, path: '/healthz' })).status, 200);
    await eventually('new connections are refused', () => refusesConnections(gateway.port));
    finishSlow();
    const reply = await running;
    assert.deepEqual([reply.status, reply.text(), reply.complete], [200, 'finished', true]);
    assert.deepEqual(await eventually('it has exited', () => gateway.exit()), { code: 0 });
    assert.equal(gateway.stderrWithoutGreeting(), '');
  });

  it('accepts connections in shutdownDelay; a second signal ends it only after 1 s', async () => {
    await using gateway = await startAsChildProcess({ config: config({ shutdownDelay: '1h' }) });
    // A terminal signals the whole process group, and npm passes on what it gets.
    gateway.signal('SIGINT');
    gateway.signal('SIGINT');
    await eventually('it is not ready', async () => !(await isReady(gateway)));
    // Signals are ignored for a second from when the first is handled, which load can delay.
    const signaledAt = performance.now();
    const reply = await request({ port: gateway.port });
    assert.deepEqual([reply.status, reply.header('connection')], [200, 'close']);
    await eventually('a second has passed', () => performance.now() - signaledAt > 1_100, {
      every: 20,
    });
    assert.equal(gateway.exit(), undefined);
    gateway.signal('SIGTERM');
    assert.deepEqual(await eventually('it has exited', () => gateway.exit()), { code: 143 });
  });

  it('responds to one more request on an open connection', async () => {
    await using gateway = await startInProcess(config(await onOwnPort()));
    await using connection = await HttpConnection.open(gateway.port);
    connection.write(formatRequest({ port: gateway.port }));
    assert.equal((await connection.readReply()).status, 200);
    const stopped = gateway.stop();
    await eventually('new connections are refused', () => refusesConnections(gateway.port));
    connection.write(formatRequest({ port: gateway.port }));
    const last = await connection.readReply();
    assert.deepEqual([last.status, last.header('connection')], [200, 'close']);
    await stopped;
  });

  it('responds to a request that arrives while it gets no CPU time', async () => {
    await using gateway = await startInProcess(config(await onOwnPort()));
    await using connection = await HttpConnection.open(gateway.port);
    connection.write(formatRequest({ port: gateway.port }));
    assert.equal((await connection.readReply()).status, 200);
    const stopped = gateway.stop();
    await eventually('new connections are refused', () => refusesConnections(gateway.port));

    connection.write(formatRequest({ port: gateway.port }));
    // The gateway runs in this thread, which stands still for the grace period of idle connections.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_100);

    const last = await connection.readReply();
    assert.deepEqual([last.status, last.header('connection')], [200, 'close']);
    await stopped;
  });

  it('does not wait for requests longer than shutdownTimeout', async () => {
    await using silent = await startUpstream(() => {});
    const upstreams = { app: { servers: [silent.url] } };
    await using gateway = await startInProcess(config({ shutdownTimeout: '300ms', upstreams }));
    const running = request({ port: gateway.port }).then(
      ({ status }) => status,
      () => 'reset',
    );
    await eventually('the request is in flight', () => silent.requests === 1);
    await gateway.stop();
    assert.ok([503, 'reset'].includes(await running));
  });

  it('does not wait for clients of the admin API', async () => {
    await using gateway = await startInProcess(config());
    await using client = await HttpConnection.open(gateway.adminPort);
    const headers = {
      'Content-Type': 'application/json',
      'Content-Length': '99',
      Expect: '100-continue',
    };
    client.write(
      formatRequest({ method: 'POST', port: gateway.adminPort, path: '/v1/explain', headers }),
    );
    // It now waits for a body that never comes.
    assert.equal((await client.readHead()).status, 100);
    await gateway.stop();
  });

  it('does not wait for a frozen Redis', async () => {
    await using frozen = await startRedis();
    await using gateway = await startInProcess(config({ redis: { url: frozen.url } }));
    assert.equal((await request({ port: gateway.port })).status, 200);
    frozen.freeze();
    await gateway.stop();
  });

  it('no longer counts as an instance, nor does one that could not start', async () => {
    const instances = () => redis.cli('ZCARD', 'sluice:{fleet}:instances');
    const shared = { redis: { url: redis.url, timeout: PATIENCE } };
    await using gateway = await startInProcess(config(shared));
    await eventually('the instance counts', async () => (await instances()) === '1');
    for (const more of [
      { listen: `127.0.0.1:${redis.port}` },
      { admin: { listen: `127.0.0.1:${redis.port}` } },
    ]) {
      await assert.rejects(startInProcess(config({ ...shared, ...more })), {
        message: new RegExp(`^cannot listen on 127\\.0\\.0\\.1:${redis.port}: .*in use`),
      });
      assert.equal(await instances(), '1');
    }
    await gateway.stop();
    assert.equal(await instances(), '0');
  });
});
