/** The loop that keeps a socket open, with a real server. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { StoreLookups } from '../../../src/base/network/store-lookups.ts';
import { acceptsWrites, checkServer } from '../../../src/redis/connections/ready-check.ts';
import { Reconnector } from '../../../src/redis/connections/reconnector.ts';
import type { SocketOptions } from '../../../src/redis/connections/redis-socket.ts';
import { RedisSocket } from '../../../src/redis/connections/redis-socket.ts';
import { DISCONNECTED } from '../../../src/redis/redis-errors.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { NO_CREDENTIALS, startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { systemClockWith } from '../../support/time/system-clock-with.ts';

const OPTIONS: SocketOptions = {
  access: NO_CREDENTIALS,
  timeoutMs: PATIENCE_MS,
  clientName: 'test',
  clock: systemClock,
  logger: silentLogger,
  mode: 'url',
  lookups: new StoreLookups(systemClock),
};

const addressOf = ({ port }: Redis) => ({ host: '127.0.0.1', port });

async function connectTo(redis: Redis, prepare = checkServer, clock = systemClock) {
  const locate = () => addressOf(redis);
  const reconnector = new Reconnector({ ...OPTIONS, clock }, { locate, prepare });
  await reconnector.start();
  return Object.assign(reconnector, { [Symbol.dispose]: () => reconnector.close() });
}

it('doubles its pause up to a second, and starts again after a success', async () => {
  const pauses: number[] = [];
  const hurried = systemClockWith({
    after: (ms: number, fn: () => void) => {
      pauses.push(ms);
      return systemClock.after(10, fn);
    },
  });
  await using redis = await startRedis();
  using reconnector = await connectTo(redis, checkServer, hurried);

  for (let outage = 0; outage < 2; outage++) {
    pauses.length = 0;
    await redis.kill9();
    await eventually('it has paused seven times', () => pauses.length >= 7);
    assert.deepEqual(pauses.slice(0, 7), [50, 100, 200, 400, 800, 1_000, 1_000]);
    await redis.restart();
    await eventually('it has reconnected', () => reconnector.socket !== undefined);
  }
});

it('does not send a call again whose reply was lost', async () => {
  await using redis = await startRedis();
  using reconnector = await connectTo(redis);
  const first = reconnector.socket ?? assert.fail();

  first.stream.pause();
  const isLost = assert.rejects(first.call('incr', ['calls']), DISCONNECTED);
  await eventually('Redis has run the call', async () => (await redis.cli('GET', 'calls')) === '1');
  first.stream.destroy();
  await isLost;

  const second = await eventually('it has reconnected', () => {
    return reconnector.socket !== first && reconnector.socket;
  });
  assert.equal(await second.call('get', ['calls']), '1');
});

it('explains a server that closes the connection after the login', async () => {
  await using redis = await startRedis();
  using reconnector = await connectTo(redis, async (socket) => {
    await redis.cli('CLIENT', 'KILL', 'TYPE', 'normal');
    await checkServer(socket);
  });
  assert.match(reconnector.failure?.text ?? '', /server closed the connection/);
});

it('explains such a close also if it prevents the next command from being sent', async () => {
  await using redis = await startRedis();
  using reconnector = await connectTo(redis, async (socket) => {
    // The reply to the kill is not awaited first, because the socket may be closed by then.
    const killed = redis.cli('CLIENT', 'KILL', 'TYPE', 'normal');
    await once(socket.stream, 'end');
    await Promise.all([checkServer(socket), killed]);
  });
  assert.match(reconnector.failure?.text ?? '', /server closed the connection/);
});

it('explains that sentinels have named a replica', async () => {
  await using redis = await startRedis({ args: ['--replicaof', '127.0.0.1', '1'] });
  using reconnector = await connectTo(redis, (socket) => checkServer(socket, true));
  assert.match(reconnector.failure?.text ?? '', /sentinel has named a replica/);
});

it('reports unusable TLS options like any other failure of a socket', async () => {
  const access = { ...NO_CREDENTIALS, tls: { key: 'no key' } };
  const socket = new RedisSocket({ host: '127.0.0.1', port: 1 }, { ...OPTIONS, access });
  await assert.rejects(socket.opened, { code: /^ERR_OSSL/ });
});

it('causes no warning if each of many rejected calls closes the socket', async (t) => {
  await using redis = await startRedis();
  using reconnector = await connectTo(redis);
  const socket = reconnector.socket ?? assert.fail();
  const warn = t.mock.method(process, 'emitWarning', () => {});

  for (let call = 0; call < 20; call++) socket.close();
  assert.equal(warn.mock.callCount(), 0);
});

it('delivers the pending replies of a socket that it retires', async () => {
  await using redis = await startRedis();
  using reconnector = await connectTo(redis);
  const socket = reconnector.socket ?? assert.fail();

  const reply = socket.call('blpop', ['list', 0]);
  reconnector.retire();
  await redis.cli('RPUSH', 'list', 'late');
  assert.deepEqual(await reply, ['list', 'late']);
  await socket.ended;
});

const WRITES = acceptsWrites('sluice:{key}');
const refuseWrites = (redis: Redis) => redis.cli('CONFIG', 'SET', 'min-replicas-to-write', '1');
const untilUnused = (redis: Redis) =>
  eventually('the server has no connection', async () => {
    return !(await redis.cli('CLIENT', 'LIST')).includes('name=test');
  });

it('moves to a server that accepts writes, and delivers the replies of the old one', async () => {
  await using old = await startRedis();
  // A primary without free memory is still the right server.
  await using next = await startRedis({ args: ['--maxmemory', '1'] });
  using reconnector = await connectTo(old);
  const first = reconnector.socket ?? assert.fail();

  await refuseWrites(old);
  let reply: Promise<unknown> | undefined;
  await reconnector.relocate(
    async (socket) => {
      const isRight = await WRITES(socket);
      if (socket === first) reply = first.call('xread', ['BLOCK', 0, 'STREAMS', 'stream', 0]);
      return isRight;
    },
    () => addressOf(next),
  );
  assert.ok(reconnector.isAt(addressOf(next)));

  await old.cli('CONFIG', 'SET', 'min-replicas-to-write', '0');
  await old.cli('XADD', 'stream', '*', 'reply', 'late');
  assert.match(String(await reply), /late/);
  await first.ended;
  assert.match(String(await reconnector.socket?.call('info')), new RegExp(`port:${next.port}`));
});

it('stays if the other server refuses writes, too, or its own accepts them again', async () => {
  await using own = await startRedis();
  await using other = await startRedis();

  for (const refusing of [[], [own, other]]) {
    using reconnector = await connectTo(own);
    const { socket } = reconnector;
    await Promise.all(refusing.map(refuseWrites));
    await reconnector.relocate(WRITES, () => addressOf(other));
    assert.equal(reconnector.socket, socket);
    await untilUnused(other);
  }
});

it('shares a search between callers, and doubles the pause after it', async (t) => {
  const pauses: { ms: number; end: () => void }[] = [];
  const stopped = systemClockWith({
    after: (ms, end) => {
      pauses.push({ ms, end });
      return { cancel: () => {} };
    },
  });
  await using redis = await startRedis();
  using reconnector = await connectTo(redis, checkServer, stopped);
  const locate = t.mock.fn(() => addressOf(redis));
  const search = () => reconnector.relocate(WRITES, locate);

  for (let searches = 1; searches <= 3; searches++) {
    await Promise.all([search(), search()]);
    await search();
    assert.equal(locate.mock.callCount(), searches);
    pauses.at(-1)?.end();
  }
  assert.deepEqual(
    pauses.map(({ ms }) => ms),
    [50, 100, 200],
  );
});

for (const stop of ['close', 'retire', 'reconnect'] as const) {
  it(`gives up a search at ${stop}()`, async () => {
    await using own = await startRedis();
    await using other = await startRedis();
    using reconnector = await connectTo(own);
    const first = reconnector.socket;

    await reconnector.relocate(
      async (socket) => {
        if (socket === first) reconnector[stop]();
        return socket !== first;
      },
      () => addressOf(other),
    );
    assert.ok(reconnector.isAt(addressOf(own)));
    await untilUnused(other);
  });
}
