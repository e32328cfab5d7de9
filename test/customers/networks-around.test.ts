/** Blocks can have every prefix length, and clients choose their addresses. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { BoundedCache } from '../../src/base/bounded-cache.ts';
import { networksAround } from '../../src/customers/client-id.ts';

it('the networks around an IPv6 address fill no cache for each prefix length', (t) => {
  const set = t.mock.method(BoundedCache.prototype, 'set');
  assert.deepEqual(networksAround('2001:db8:1:2::1', [32, 48, 96]), [
    'ip=2001:db8::/32',
    'ip=2001:db8:1::/48',
    'ip=2001:db8:1:2::/96',
  ]);
  assert.equal(set.mock.callCount(), 0);
});
