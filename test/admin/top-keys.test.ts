/** The admin API returns the busiest keys of one instance or of all. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { StoreError } from '../../src/base/errors.ts';
import { problemOf, startAdminOnly } from '../support/instances/admin-server.ts';

describe('the busiest keys', () => {
  const keys = Array.from({ length: 30 }, (_, i) => ({ key: `k${i}`, count: 100 - i, error: 1 }));
  const top = {
    limit: 'per-client',
    seconds: 80,
    requested: { keys, floor: 3 },
    denied: { keys: [], floor: 0 },
    used: { keys: [{ key: 'k7', count: 900, error: 0 }], floor: 5 },
  };

  it('are ten of each kind, or the requested number', async () => {
    await using running = await startAdminOnly({
      top: (limit) => (limit === 'per-client' ? top : undefined),
    });
    const usual = (await running.call({ path: '/v1/top?limit=per-client' })).json();
    assert.deepEqual(usual, {
      limit: 'per-client',
      seconds: 80,
      requested: keys.slice(0, 10),
      denied: [],
      used: top.used.keys,
      others: { requested: 3, denied: 0, used: 5 },
    });
    const three = (await running.call({ path: '/v1/top?limit=per-client&count=3' })).json() as {
      requested: unknown[];
    };
    assert.equal(three.requested.length, 3);
  });

  it('are those of all instances on request, with the instances that responded', async () => {
    const instances = [{ id: 'a1', host: 'gateway-1', seconds: 80 }];
    const all = {
      ...top,
      requested: { keys: [{ key: 'all', count: 900, error: 0 }], floor: 7 },
      instances,
      missing: ['b2'],
    };
    let down = false;
    await using running = await startAdminOnly({
      top: () => top,
      fleetTop: {
        collect: async () => {
          if (down) throw new StoreError('SLUICE_STORE_TIMEOUT', 'redis: no reply');
          return all;
        },
      },
    });
    const path = '/v1/top?limit=per-client&fleet=true';
    assert.deepEqual((await running.call({ path })).json(), {
      limit: 'per-client',
      seconds: 80,
      requested: all.requested.keys,
      denied: [],
      used: top.used.keys,
      others: { requested: 7, denied: 0, used: 5 },
      fleet: { instances, missing: ['b2'] },
    });
    const own = (
      await running.call({ path: '/v1/top?limit=per-client&fleet=false' })
    ).json() as object;
    assert.ok(!('fleet' in own));
    down = true;
    const failed = await running.call({ path });
    assert.equal(failed.status, 503);
    assert.match(problemOf(failed).detail, /no reply/);
  });

  it('of other instances need a shared Redis or peers', async () => {
    await using running = await startAdminOnly({ top: () => top });
    const reply = await running.call({ path: '/v1/top?limit=per-client&fleet=true' });
    assert.equal(reply.status, 409);
    assert.match(problemOf(reply).hint ?? '', /configure redis/);
    const other = await running.call({ path: '/v1/top?limit=per-client&fleet=yes' });
    assert.equal(other.status, 400);
  });

  it('are not served under the name that instances use for all limits', async () => {
    await using running = await startAdminOnly({ top: () => top });
    assert.equal((await running.call({ path: '/v1/top?limit=*' })).status, 404);
  });

  it('are rejected in one line if a parameter is invalid', async () => {
    await using running = await startAdminOnly();
    for (const query of [
      '',
      '?limit=per-client&count=0',
      '?limit=per-client&count=101',
      '?limit=per-client&cuont=3',
    ]) {
      const reply = await running.call({ path: `/v1/top${query}` });
      assert.equal(reply.status, 400, query);
      assert.match(problemOf(reply).detail, /^[^\n]+$/);
    }
    const unknown = await running.call({ path: '/v1/top?limit=per-clint' });
    assert.equal(unknown.status, 404);
    assert.equal(problemOf(unknown).hint, 'did you mean per-client?');
  });
});
