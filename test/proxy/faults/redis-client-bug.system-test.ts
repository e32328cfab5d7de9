/** A bug that belongs to no connection is not contained, because it affects all requests. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';

/** After SIGUSR2, the next data from Redis causes an exception in the callback of its socket. */
const preloadFor = (port: number): string => `
  import { Socket } from 'node:net';
  const { emit } = Socket.prototype;
  process.once('SIGUSR2', () => {
    Socket.prototype.emit = function (event, ...args) {
      if (event === 'data' && this.remotePort === ${port}) throw new Error('a bug in the client');
      return emit.call(this, event, ...args);
    };
  });
`;

it('a bug in the client of Redis ends the process', async () => {
  await using redis = await startRedis();
  const preload = `data:text/javascript,${encodeURIComponent(preloadFor(redis.port))}`;
  await using gateway = await startAsChildProcess({
    config: {
      redis: { url: redis.url },
      limits: { all: { key: 'global', rate: '100000/1m', sharing: 'redis' } },
      routes: [{ respond: {}, limits: ['all'] }],
    },
    env: { NODE_OPTIONS: `--import ${preload}` },
  });
  assert.equal((await fetch(gateway.url)).status, 200);

  gateway.signal('SIGUSR2');
  const exit = await eventually('the process has ended', async () => {
    await fetch(gateway.url).catch(() => {});
    return gateway.exit();
  });

  assert.equal(exit.code, 70);
  await eventually('the bug is reported', () =>
    /internal error: a bug in the client\n +at /.test(gateway.stderr()),
  );
});
