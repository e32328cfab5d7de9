import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { spawnOwned } from '../support/machine/child.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import type { Redis } from '../support/servers/redis.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startClusterNode } from '../support/servers/redis-cluster.ts';
import { startRedisSentinel } from '../support/servers/redis-sentinel.ts';
import { LIBRARY_URL } from './library-url.ts';

const STATES: Readonly<Record<string, (redis: Redis) => unknown>> = {
  up: () => {},
  down: (redis) => redis.kill9(),
  frozen: (redis) => redis.freeze(),
};

describe('a script that does not close its limiter', { concurrency: true }, () => {
  for (const [state, change] of Object.entries(STATES)) {
    it(`ends after its last call, and not before, while Redis is ${state}`, async () => {
      await using redis = await startRedis();
      await change(redis);
      await assertEndsAfterCalls(redis.url);
    });
  }

  it('ends after its last call, and not before, with a cluster', async () => {
    await using node = await startClusterNode();
    await assertEndsAfterCalls({ cluster: [node.url] });
  });

  it('ends after its last call, and not before, while a sentinel is frozen', async () => {
    await using redis = await startRedisSentinel({ replicas: 0 });
    redis.sentinels[0]?.freeze();
    const nodes = redis.addresses.map(({ host, port }) => `${host}:${port}`);
    await assertEndsAfterCalls({ sentinel: { name: redis.name, nodes } });
  });
});

/**
 * The script must end within 1.5 seconds after its last call. It counts the ticks of a timer, which
 * does not tick while a busy machine pauses the process.
 */
async function assertEndsAfterCalls(redis: string | object): Promise<void> {
  const code = `
    import { createLimiter } from '${LIBRARY_URL}';
    const { take } = createLimiter({ name: 'api', rate: '5/1m', redis: ${JSON.stringify(redis)} });
    console.log((await take('a')).remaining, (await take('a')).remaining);
    let ticks = 0;
    setInterval(() => ticks++, 100).unref();
    process.on('exit', () => console.log(ticks < 15 ? 'soon' : 'late'));`;
  assert.deepEqual(await runScript(code), [0, null, '4 3\nsoon\n']);
}

describe('a script whose only work is a call that waits', { concurrency: true }, () => {
  const ENDINGS = {
    'is admitted': ["limiter.pause('a', 300);", 'true'],
    'is denied by close': [
      "limiter.pause('a', '5m'); setTimeout(limiter.close, 300).unref();",
      'false',
    ],
  };

  for (const [ending, [preparation, allowed]] of Object.entries(ENDINGS)) {
    it(`ends after the call ${ending}`, async () => {
      const code = `
        import { createLimiter } from '${LIBRARY_URL}';
        const limiter = createLimiter({ rate: '5/1m' });
        ${preparation}
        console.log(String((await limiter.take('a', { wait: '10m' })).allowed));`;
      assert.deepEqual(await runScript(code), [0, null, `${allowed}\n`]);
    });
  }
});

it('a script with a monthly quota and without `data` leaves no file', async () => {
  const folder = temporaryFolder('library');
  writeFileSync(join(folder, 'sluice.yaml'), 'limits: { api: { key: ip, rate: 5/1mo } }');
  const code = `
    import { createLimiter } from '${LIBRARY_URL}';
    process.chdir(${JSON.stringify(folder)});
    process.env.STATE_DIRECTORY = process.cwd();
    const limiter = createLimiter('sluice.yaml');
    console.log(String((await limiter.take('203.0.113.7')).remaining));
    await limiter.close();`;
  assert.deepEqual(await runScript(code), [0, null, '4\n']);
  assert.deepEqual(readdirSync(folder), ['sluice.yaml']);
});

/** Runs an ES module in a process, and returns its exit code, its signal and its output. */
async function runScript(code: string): Promise<unknown[]> {
  const args = ['--input-type=module', '--no-warnings', '--eval', code];
  const child = spawnOwned(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  let output = '';
  child.stdout?.on('data', (chunk) => {
    output += chunk;
  });
  return [...(await once(child, 'close')), output];
}
