/** An application that uses a middleware learns the customer of a request. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { createLimiter } from '../../src/library/index.ts';
import { hashText } from '../../src/request/keys/key-hash.ts';
import { startInProcess } from '../support/instances/app.ts';
import { MIDDLEWARE_FRAMEWORKS } from '../support/instances/middleware.ts';
import { clientOf, MONTHLY, TEAM_SHOP } from '../support/instances/team-shop.ts';
import { startRedis } from '../support/servers/redis.ts';
import { PATIENCE } from '../support/time/patience.ts';

for (const [name, serve] of Object.entries(MIDDLEWARE_FRAMEWORKS)) {
  it(`a handler of ${name} learns the customer, which no client can forge`, async () => {
    await using redis = await startRedis();
    await using gateway = await startInProcess({
      ...TEAM_SHOP,
      redis: { url: redis.url, timeout: PATIENCE },
      limits: { monthly: { ...MONTHLY, whenMissing: 'skip' } },
    });
    const { ok } = clientOf(gateway);
    await ok('PUT', '/v1/teams/M%C3%BCller', { plan: 'pro' });
    await ok('PUT', '/v1/customers/key-1', { team: 'Müller' });
    await ok('PUT', '/v1/customers/key-2', {});
    await ok('PUT', '/v1/customers/key-3', { team: 'debtor' });
    await ok('PUT', '/v1/blocked/customer:team=debtor', {});

    const limiter = createLimiter(gateway.configFile);
    await using app = await serve(limiter);
    const customerOf = async (key: string): Promise<unknown> => {
      const headers = { 'X-Api-Key': key, 'X-Customer-Team': 'forged' };
      const { status } = await fetch(app.url, { headers });
      return status === 200 ? limiter.customerOf(app.lastRequest) : status;
    };

    const idOf = (key: string): string => `credential=${hashText(key)}`;
    assert.deepEqual(await customerOf('key-1'), {
      customerId: idOf('key-1'),
      customerTeam: 'Müller',
      customerPlan: 'pro',
    });
    assert.deepEqual(await customerOf('key-2'), { customerId: idOf('key-2') });
    assert.equal(await customerOf('key-3'), 403);
    assert.equal(await customerOf('unregistered'), undefined);
    assert.equal(await customerOf(idOf('key-1')), undefined);
  });
}
