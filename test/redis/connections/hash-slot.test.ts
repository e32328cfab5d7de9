/** The hash slots of keys in Redis Cluster. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { Redis } from 'ioredis';
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import { startRedis } from '../../support/servers/redis.ts';

const ascii = fc.string({ unit: 'binary-ascii', maxLength: 60 });
const tagged = fc.tuple(ascii, ascii, ascii).map(([a, b, c]) => `${a}{${b}}${c}`);

describe('hashSlot', () => {
  it('matches CLUSTER KEYSLOT, with and without hash tags', async () => {
    await using server = await startRedis({ args: ['--cluster-enabled', 'yes'] });
    const client = new Redis(server.url);
    try {
      await fc.assert(
        fc.asyncProperty(
          fc.array(fc.oneof(ascii, tagged), { minLength: 1, maxLength: 50 }),
          async (keys) => {
            const expected = await Promise.all(keys.map((key) => client.cluster('KEYSLOT', key)));
            assert.deepEqual(keys.map(hashSlot), expected);
          },
        ),
      );
    } finally {
      client.disconnect();
    }
  });
});
