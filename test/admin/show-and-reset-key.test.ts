/** The admin API shows and resets the counters of a key. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { StoreError } from '../../src/base/errors.ts';
import { problemOf, startAdminOnly } from '../support/instances/admin-server.ts';

describe('a key', () => {
  const counter = {
    policy: '100/1m sliding-window',
    limit: 100,
    capacity: 100,
    remaining: 37,
    resetMs: 1500,
    present: true,
  };

  it('is shown and reset by its name, with any characters', async () => {
    const seen: string[] = [];
    await using running = await startAdminOnly({
      keys: {
        peek: async (_limit, key) => (seen.push(key) > 0 ? [counter] : undefined),
        reset: async (_limit, key) => seen.push(key) > 0,
      },
    });
    const text = fc
      .string({ unit: 'grapheme', minLength: 1, maxLength: 60 })
      .filter((key) => key.isWellFormed() && !['.', '..'].includes(key));
    await fc.assert(
      fc.asyncProperty(text, fc.constantFrom('GET', 'DELETE'), async (key, method) => {
        seen.length = 0;
        const path = `/v1/limits/per-client/keys/${encodeURIComponent(key)}`;
        const reply = await running.call({ path, method });
        assert.equal(reply.status, 200);
        assert.deepEqual(seen, [key]);
        assert.deepEqual(
          reply.json(),
          method === 'GET'
            ? { limit: 'per-client', key, counters: [counter] }
            : { limit: 'per-client', key, existed: true },
        );
      }),
      {
        numRuns: 60,
        examples: [
          ['a/b c%2F?#', 'GET'],
          ['sha256=ab+cd==', 'DELETE'],
        ],
      },
    );
  });

  it('of an unknown limit gets a 404 that suggests the nearest name', async () => {
    await using running = await startAdminOnly({
      keys: {
        peek: async () => undefined,
        reset: async () => undefined,
      },
    });
    const near = await running.call({ path: '/v1/limits/per-clint/keys/a' });
    assert.equal(near.status, 404);
    assert.deepEqual(problemOf(near).hint, 'did you mean per-client?');
    const far = await running.call({ path: '/v1/limits/zzzzzzzzzz/keys/a', method: 'DELETE' });
    assert.equal(far.status, 404);
    assert.deepEqual(problemOf(far).hint, 'GET /v1/limits lists them');
  });

  it('gets a 503 while Redis is unreachable', async () => {
    const failing = async (): Promise<never> => {
      throw new StoreError('SLUICE_STORE_TIMEOUT', 'no answer within 50ms');
    };
    await using running = await startAdminOnly({
      keys: {
        peek: failing,
        reset: failing,
      },
    });
    for (const method of ['GET', 'DELETE']) {
      const reply = await running.call({ path: '/v1/limits/per-client/keys/a', method });
      assert.equal(reply.status, 503);
      assert.equal(problemOf(reply).detail, 'the store is unreachable: no answer within 50ms');
    }
  });
});
