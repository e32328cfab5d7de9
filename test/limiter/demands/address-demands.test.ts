/** What limits charge for a request that is refused for its credentials, cost or body. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { ANONYMOUS } from '../../../src/customers/callers.ts';
import { stopped } from '../../../src/limiter/deciding/request-decision.ts';
import { badRequest } from '../../../src/limiter/responses/problem.ts';
import { bench, concurrency, facts, limit } from '../../support/instances/limiter.ts';

const REFUSED = stopped(badRequest('bad_cost', 'The cost is invalid.'));

describe('a refused request', () => {
  it('acquires no permit, because nothing would release it', async () => {
    const { set, local } = bench([concurrency()]);
    await set.chargeAddress(REFUSED, { request: facts(), caller: ANONYMOUS });
    assert.equal(local.permits.size, 0);
  });

  it('is charged to its IP address, unless its caller is exempt', async () => {
    const { set, local } = bench([limit()]);
    const exempt = { ...ANONYMOUS, isExempt: true };
    await set.chargeAddress(REFUSED, { request: facts(), caller: exempt });
    assert.equal(local.total, 0);

    await set.chargeAddress(REFUSED, { request: facts(), caller: ANONYMOUS });
    assert.equal(local.total, 1);
  });
});
