/** The admin API lists the limits. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { LIMIT_SUMMARY, startAdminOnly } from '../support/instances/admin-server.ts';

describe('limits', () => {
  it('are listed', async () => {
    const { max: _, ...shown } = LIMIT_SUMMARY;
    const concurrent = {
      ...shown,
      name: 'parallel',
      algorithm: 'concurrency' as const,
      rates: [],
      max: 5,
    };
    await using running = await startAdminOnly({ limits: () => [LIMIT_SUMMARY, concurrent] });
    assert.deepEqual((await running.call({ path: '/v1/limits' })).json(), {
      limits: [shown, concurrent],
    });
  });
});
