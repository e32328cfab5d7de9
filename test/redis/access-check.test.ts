/** The check of the permissions of the Redis user at the start. */
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { describe, it } from 'node:test';
import { StoreError } from '../../src/base/errors.ts';
import { checkRedisAccess } from '../../src/redis/access-check.ts';
import type { ScriptRunner } from '../../src/redis/lua-script.ts';
import { LUA_DIRECTORY, loadScript } from '../../src/redis/lua-script.ts';
import { redisKeys } from '../../src/redis/redis-keys.ts';

const script = loadScript('permissions');
const keys = redisKeys('team');

/**
 * Simulates nodes, to which the slots are assigned in round-robin order, with the given responses.
 */
function runnerOf(responses: Readonly<Record<string, () => unknown>>): ScriptRunner {
  const servers = Object.keys(responses);
  const slotOf = (key: string): number => Number(/\d+/.exec(key));
  return {
    slotOf,
    nodeOf: (slot) => servers[slot % servers.length],
    run: async (_script, [key = '']) => responses[servers[slotOf(key) % servers.length] ?? '']?.(),
    onReconnect: () => {},
    together: (send) => send(),
  };
}

const allPermitted = (): unknown => [[], []];
const unreachable = (): never => {
  throw new StoreError('SLUICE_STORE_CONNECTION', 'redis: connect ECONNREFUSED');
};
const check = (responses: Readonly<Record<string, () => unknown>>): Promise<unknown> =>
  checkRedisAccess(runnerOf(responses), keys);

describe('the check of Redis permissions', () => {
  it('tries every command that a script calls', () => {
    const called = (text: string): string[] =>
      [...text.matchAll(/\b(?:p?call|try)\('([A-Z]+)'/g)].map(([, name = '']) => name);
    const tried = new Set(called(script.source));
    const needed = new Set(
      globSync('**/*.lua', { cwd: LUA_DIRECTORY })
        // Only the rate limit service calls count.lua, so other instances need no permission for
        // its commands.
        .filter((file) => basename(file) !== 'count.lua')
        .flatMap((file) => called(readFileSync(join(LUA_DIRECTORY, file), 'utf8'))),
    );
    // The scripts also work without these commands.
    needed.delete('INFO');
    needed.delete('PERSIST');
    assert.ok(needed.size > 10);
    assert.deepEqual([...tried].sort(), [...needed].sort());
  });

  it('passes if everything is permitted, and if no node is reachable', async () => {
    await check({ a: allPermitted });
    await check({ a: unreachable, b: allPermitted });
  });

  it('names the missing permission, and the node if there are several', async () => {
    await assert.rejects(check({ a: () => [['GET', 'PEXPIRE', 'PEXPIRE'], []] }), {
      code: 'SLUICE_STORE_REFUSED',
      message:
        'redis: missing permission for get, pexpire (NOPERM): ' +
        'grant +get +pexpire, see docs/guides/set-up-redis.md',
    });
    await assert.rejects(check({ a: allPermitted, b: () => [[], ['SET']], c: unreachable }), {
      message:
        'redis: b: missing permission for the keys of set (NOPERM): ' +
        'grant ~team:*, see docs/guides/set-up-redis.md',
    });
  });
});
