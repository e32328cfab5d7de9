/** Lists of attackers and of cloud providers have networks of dozens of prefix lengths. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import fc from 'fast-check';
import { BoundedCache } from '../../src/base/bounded-cache.ts';
import { CidrSet, canonicalIp } from '../../src/base/network/ip-address.ts';
import { NetworkFilter } from '../../src/base/network/network-filter.ts';
import { clientId } from '../../src/customers/client-id.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';
import { idOf, setup } from './caller-setup.ts';

it('a request costs as much with 50 prefix lengths as with one', async (t) => {
  const ipv4 = Array.from({ length: 20 }, (_, i) => `240.0.0.0/${12 + i}`);
  const ipv6 = Array.from({ length: 30 }, (_, i) => `3f00::/${29 + 3 * i}`);
  const cached = t.mock.method(BoundedCache.prototype, 'set');

  const workWith = async (networks: readonly string[]) => {
    const { records, status } = setup({ exempt: networks });
    await records.put(networks.map((each) => ({ kind: 'block', client: idOf(each), value: {} })));
    assert.equal(await status({ ip: '240.0.0.1' }), 403);

    const lookups = t.mock.method(records, 'ofClient');
    cached.mock.resetCalls();
    for (const ip of ['192.0.2.1', '2001:db8::1']) assert.equal(await status({ ip }), undefined);
    return { lookups: lookups.mock.callCount(), cached: cached.mock.callCount() };
  };

  // The first requests fill the caches that the whole process shares.
  await workWith(['240.0.0.0/24']);
  assert.deepEqual(await workWith([...ipv4, ...ipv6]), await workWith(['240.0.0.0/24']));
});

it('the networks of a returning client are remembered until a network changes', async (t) => {
  const { records, status } = setup({ block: ['198.51.100.0/24'] });
  assert.equal(await status({ ip: '192.0.2.1' }), undefined);

  const searches = t.mock.method(NetworkFilter.prototype, 'lengthsAround');
  assert.equal(await status({ ip: '192.0.2.1' }), undefined);
  assert.equal(searches.mock.callCount(), 0);

  await records.put([{ kind: 'block', client: 'ip=192.0.2.0/24', value: {} }]);
  assert.equal(await status({ ip: '192.0.2.1' }), 403);
});

/** Few different parts make networks overlap, and put addresses next to their borders. */
const ipv4 = fc
  .array(fc.constantFrom(0, 1, 127, 128, 255), { minLength: 4, maxLength: 4 })
  .map((bytes) => bytes.join('.'));
const ipv6 = fc
  .array(fc.constantFrom('0', '1', '7fff', '8000'), { minLength: 8, maxLength: 8 })
  .map((groups) => canonicalIp(groups.join(':')) ?? assert.fail());
const network = fc
  .oneof(fc.tuple(ipv4, fc.nat(32)), fc.tuple(ipv6, fc.nat(128)))
  .map(([address, length]) => ({ address, block: `${address}/${length}` }));

it('blocks and exemptions cover exactly their networks, while records come and go', async () => {
  const change = fc.record({
    kind: fc.constantFrom('block' as const, 'exemption' as const),
    index: fc.nat(),
    isSet: fc.boolean(),
  });
  const property = fc.asyncProperty(
    fc.array(network, { minLength: 1, maxLength: 8 }),
    fc.array(change, { maxLength: 20 }),
    fc.array(fc.oneof(ipv4, ipv6), { maxLength: 8 }),
    async (networks, changes, others) => {
      const { records, find, callers } = setup();
      const listed = { block: new Set<string>(), exemption: new Set<string>() };
      for (const { kind, index, isSet } of changes) {
        const { block } = networks[index % networks.length] ?? assert.fail();
        const client = clientId({ source: { kind: 'ip' }, value: block });
        await records.put([{ kind, client, value: isSet ? {} : null }]);
        listed[kind][isSet ? 'add' : 'delete'](client.slice('ip='.length));

        const blocked = new CidrSet([...listed.block]);
        const exempt = new CidrSet([...listed.exemption]);
        for (const ip of [...networks.map(({ address }) => address), ...others]) {
          const isBlocked = blocked.contains(ip);
          const { refusal, isExempt } = await find({ ip });
          assert.equal(refusal !== undefined, isBlocked, ip);
          assert.equal(isExempt, !isBlocked && exempt.contains(ip), ip);
          assert.equal(callers.blockOfAddress(ip) !== undefined, isBlocked, ip);
          assert.equal(callers.isRevoked(`ip=${ip}`), isBlocked, ip);
        }
      }
    },
  );
  await fc.assert(property, { numRuns: randomRuns(1_000) });
});

it('a network is revoked by a block around it, but not by a block inside it', async () => {
  const { records, callers } = setup({ block: ['2001:db8:1::/48', '10.0.0.0/8'] });
  await records.put([{ kind: 'block', client: 'ip=2001:db8:2::/80', value: {} }]);

  assert.equal(callers.isRevoked('ip=10.1.2.0/24'), true);
  assert.equal(callers.isRevoked('ip=2001:db8:1:7::/64'), true);
  assert.equal(callers.isRevoked('ip=2001:db8:2::/64'), false);
});

it('a network can be blocked again after its block has expired', async () => {
  const { clock, records, status } = setup();
  const block = (client: string, ms: number) => {
    const expires = new Date(clock.now() + ms).toISOString();
    return records.put([{ kind: 'block', client, value: { expires } }]);
  };
  await block('ip=192.0.2.0/24', 1_000);
  await block('ip=198.51.100.0/24', 60_000);
  await clock.advance(1_000);
  assert.equal(await status({ ip: '192.0.2.1' }), undefined);

  await block('ip=192.0.2.0/24', 1_000);
  assert.equal(await status({ ip: '192.0.2.1' }), 403);
  assert.equal(await status({ ip: '198.51.100.1' }), 403);
});

it('only the network of all IPv4 addresses contains the callers through a Unix socket', async () => {
  assert.equal(await setup({ block: ['0.0.0.0/0'] }).status({ ip: 'unix' }), 403);
  assert.equal(await setup({ block: ['128.0.0.0/1', '::/0'] }).status({ ip: 'unix' }), undefined);
});

it('a malformed network in the store blocks no client, and can be removed', async () => {
  const { records, status } = setup();
  const clients = ['ip=192.0.2.7/24', 'ip=192.0.2.0/x', 'ip=x:y/64', 'ip=/'];
  for (const value of [{}, null]) {
    await records.put(clients.map((client) => ({ kind: 'block', client, value })));
    for (const ip of ['192.0.2.7', '::1']) assert.equal(await status({ ip }), undefined, ip);
  }
});

it('the removal of a network keeps the block of another network with the same hash', async () => {
  const { records, status } = setup();
  await records.put([
    { kind: 'block', client: 'ip=192.0.2.0/24', value: {} },
    { kind: 'block', client: 'ip=192.0.2.7/24', value: {} },
  ]);
  await records.put([{ kind: 'block', client: 'ip=192.0.2.7/24', value: null }]);
  assert.equal(await status({ ip: '192.0.2.1' }), 403);
});
