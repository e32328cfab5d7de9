/** The admin API reloads the configuration, and returns the changes or the errors. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { createAdmin } from '../../src/runtime/admin.ts';
import { problemOf, startAdminOnly } from '../support/instances/admin-server.ts';

describe('reload', () => {
  it('returns the changes, or the errors of the new configuration', async () => {
    let report: Awaited<ReturnType<Parameters<typeof createAdmin>[0]['reload']>> = {
      result: 'success',
      changes: ['+ limit burst'],
    };
    await using running = await startAdminOnly({ reload: async () => report });
    const reload = () => running.call({ path: '/v1/reload', method: 'POST' });
    assert.deepEqual((await reload()).json(), { result: 'success', changes: ['+ limit burst'] });
    report = { result: 'unchanged' };
    assert.deepEqual((await reload()).json(), { result: 'unchanged', changes: [] });
    report = { result: 'failure', errors: ['sluice.yaml:3:5: rate is missing'] };
    const rejected = await reload();
    assert.equal(rejected.status, 422);
    assert.deepEqual(problemOf(rejected).errors, ['sluice.yaml:3:5: rate is missing']);
  });
});
