/**
 * Sluice recognizes the errors of commands inside scripts. Each version of Redis words them
 * differently, so the errors in this file come from a real server.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { wasNotExecuted } from '../../src/base/vocabulary/store-errors.ts';
import { isWrongServerError, storeError } from '../../src/redis/redis-errors.ts';
import { freePort } from '../support/machine/free-port.ts';
import type { Redis } from '../support/servers/redis.ts';
import { startRedis } from '../support/servers/redis.ts';

const SCRIPTS = {
  'a call': "redis.call('SET', KEYS[1], 1)",
  // Scripts that tolerate WRONGTYPE pass all other errors on in this way.
  'a protected call that is raised again': "error(redis.pcall('SET', KEYS[1], 1).err)",
};

function errorOf(redis: Redis, script: string): Promise<unknown> {
  return redis.cli('EVAL', script, '1', 'key').then(
    () => assert.fail('the script has succeeded'),
    (error: unknown) => error,
  );
}

for (const [name, script] of Object.entries(SCRIPTS)) {
  describe(`the error of ${name}`, () => {
    it('says what to grant if the user lacks the command', async () => {
      await using redis = await startRedis();
      await redis.cli('ACL', 'SETUSER', 'default', '-set');

      const reply = await errorOf(redis, script);
      const error = storeError(reply, 'url', undefined);

      assert.equal(error.code, 'SLUICE_STORE_REFUSED', error.message);
      assert.equal(error.kind, 'other-permission');
      assert.match(error.message, /\(NOPERM\): (?:grant \+set,|see \S+ for what to grant)/);
      // Redis names the command since version 7.2.
      if (String(reply).includes("'set' command")) assert.match(error.message, /grant \+set,/);
      // An earlier command of the script may have charged a counter.
      assert.equal(wasNotExecuted(error), false);
    });

    it('says what to grant if the user lacks a key', async () => {
      await using redis = await startRedis();
      await redis.cli('ACL', 'SETUSER', 'default', 'resetkeys', '~key');

      const reply = await errorOf(redis, script.replace('KEYS[1]', "'other'"));
      const error = storeError(reply, 'url', undefined);

      assert.equal(error.code, 'SLUICE_STORE_REFUSED', error.message);
      assert.match(error.message, /\(NOPERM\): see \S+ for what to grant/);
    });

    it('makes Sluice leave a replica', async () => {
      await using redis = await startRedis();
      await redis.cli('REPLICAOF', '127.0.0.1', String(await freePort()));

      const reply = await errorOf(redis, script);

      assert.ok(isWrongServerError(reply), String(reply));
      assert.equal(storeError(reply, 'url', undefined).kind, 'writes-refused');
    });

    it('says that the server is out of memory', async () => {
      await using redis = await startRedis({ args: ['--maxmemory', '1'] });

      const error = storeError(await errorOf(redis, script), 'url', undefined);

      assert.equal(error.kind, 'out-of-memory', error.message);
    });
  });
}
