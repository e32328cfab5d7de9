/** Tests limiters that are still used after `close`, as by a server that finishes its requests. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { createLimiter } from '../../src/library/index.ts';
import type { Limiter } from '../../src/library/types/index.d.ts';
import { MIDDLEWARE_FRAMEWORKS } from '../support/instances/middleware.ts';
import { startRedis } from '../support/servers/redis.ts';
import { PATIENCE, PATIENCE_MS } from '../support/time/patience.ts';

const CANNOT_WAIT = /^Error: the limiter is closed, so the call cannot wait/;

/** Collects warnings and errors. */
function logger() {
  const lines: string[] = [];
  const add = (_fields: object, message: string): void => void lines.push(message);
  return { lines, debug() {}, info() {}, warn: add, error: add };
}

/** Makes 20 calls, and returns how many are allowed. */
async function allowedOf20(limiter: Limiter, key: Parameters<Limiter['take']>[0]): Promise<number> {
  const decisions = await Promise.all(Array.from({ length: 20 }, () => limiter.reserve(key)));
  return decisions.filter(({ allowed }) => allowed).length;
}

describe('a closed limiter', () => {
  it('goes on counting in memory, and warns once when it is used', async () => {
    const log = logger();
    const limiter = createLimiter({ rate: '3/1h', logger: log });
    await limiter.take('a');
    await limiter.close();
    assert.deepEqual(log.lines, []);

    assert.equal(await allowedOf20(limiter, 'a'), 2);
    assert.deepEqual(log.lines, ['the limiter is used after close()']);
  });

  it('applies onFailure to limits in Redis', async () => {
    await using server = await startRedis();
    const log = logger();
    const limiter = createLimiter({
      redis: { url: server.url, timeout: PATIENCE },
      logger: log,
      limits: {
        local: { rate: '3/1h' },
        permits: { algorithm: 'concurrency', max: 4 },
        allow: { rate: '3/1h', onFailure: 'allow' },
        deny: { rate: '3/1h', onFailure: 'deny' },
      },
    });
    const early = await limiter.reserve({ local: 'a' });
    await limiter.close();

    for (const [name, allowed] of Object.entries({ local: 2, permits: 4, allow: 20, deny: 0 })) {
      assert.equal(await allowedOf20(limiter, { [name]: 'a' }), allowed, name);
    }
    early.settle(0);
    await assert.rejects(limiter.take({ deny: 'a' }, { wait: '1m' }), CANNOT_WAIT);
    await assert.rejects(limiter.reset({ local: 'a' }));
    assert.doesNotMatch(await server.cli('CLIENT', 'LIST'), /name=sluice-/);
    assert.deepEqual(log.lines, ['the limiter is used after close()']);
  });

  it('allows only its share if there are other instances', async () => {
    await using server = await startRedis();
    const options = { name: 'api', rate: '10/1h', logger: logger() } as const;
    const other = createLimiter({ ...options, redis: { url: server.url, timeout: PATIENCE } });
    await other.take('b');
    // With another timeout, a limiter has a connection of its own, like another process.
    const timeout = `${PATIENCE_MS - 1}ms`;
    const limiter = createLimiter({ ...options, redis: { url: server.url, timeout } });
    await limiter.take('b');

    await limiter.close();
    const allowed = await allowedOf20(limiter, 'a');
    await other.close();
    assert.equal(allowed, 5);
  });

  it('rejects only the calls that would have to wait', async () => {
    const limiter = createLimiter({ rate: '2/10m', wait: '1h', logger: logger() });
    await limiter.close();

    assert.equal((await limiter.take('a')).allowed, true);
    await assert.rejects(limiter.take('a', { cost: 2 }), CANNOT_WAIT);
    assert.equal((await limiter.take('a')).allowed, true, 'a rejected call costs nothing');
    await assert.rejects(limiter.reserve('a'), CANNOT_WAIT);
    assert.equal((await limiter.take('a', { wait: 0 })).allowed, false);
    assert.equal((await limiter.take('b', { cost: 3 })).allowed, false, 'waiting cannot help');

    limiter.pause('c', '10m');
    await assert.rejects(limiter.take('c'), CANNOT_WAIT);
  });

  it('denies a call that was made just before', async () => {
    const limiter = createLimiter({ rate: '1/10m', wait: '1h' });
    await limiter.take('a');
    const [decision] = await Promise.all([limiter.take('a'), limiter.close()]);
    assert.equal(decision.allowed, false);
  });

  it('answers a request that would have to wait with a 429', async () => {
    const log = logger();
    const limiter = createLimiter({ rate: '1/10m', wait: '1h', logger: log });
    await using app = await MIDDLEWARE_FRAMEWORKS.Express(limiter, { key: () => 'a' });
    await limiter.close();

    assert.equal((await fetch(app.url)).status, 200);
    assert.equal((await fetch(app.url)).status, 429);
    assert.deepEqual(log.lines, ['the limiter is used after close()']);
  });
});
