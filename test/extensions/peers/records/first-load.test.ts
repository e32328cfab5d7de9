/** When a new instance without Redis counts as having loaded the records. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLogger } from '../../../../src/base/logger.ts';
import { Records } from '../../../../src/customers/records/records.ts';
import { PeerRecordStore } from '../../../../src/extensions/peers/records/peer-record-store.ts';
import { errorLogOf } from '../../../support/stand-ins/error-log.ts';
import type { NetHost } from '../../../support/stand-ins/peer-net.ts';
import { PeerNet } from '../../../support/stand-ins/peer-net.ts';

function launch(net: PeerNet, { channel, membership }: NetHost, silent: string[] = []): Records {
  const { clock, random } = net;
  const options = { clock, random, channel, membership, silentSeeds: () => silent };
  const records = new Records(clock, new PeerRecordStore(options));
  void records.start(silentLogger, errorLogOf(silentLogger));
  return records;
}

async function launchWithCustomer(net: PeerNet, host: NetHost): Promise<void> {
  await launch(net, host).put([{ kind: 'customer', client: 'paying', value: {} }]);
  await net.advance(20);
}

test('new instances that only reach each other wait for the peer that has the records', async () => {
  const net = new PeerNet();
  const [old, a, b] = [net.host('old:1'), net.host('a:1', 2), net.host('b:1', 2)];
  await launchWithCustomer(net, old);
  net.meet(old, a, b);
  net.partition([old], [a, b]);

  const fresh = [launch(net, a), launch(net, b)];
  await net.advance(60_000, 50);
  for (const { awaitsFirstSync, lastSyncFailure } of fresh) {
    assert.ok(awaitsFirstSync);
    assert.match(String(lastSyncFailure), /old:1/);
  }

  // The second instance still cannot reach the old one, and gets the records from the first.
  net.heal();
  net.partition([old], [b]);
  await net.advance(10_000);
  for (const { awaitsFirstSync, size } of fresh)
    assert.deepEqual([awaitsFirstSync, size], [false, 1]);
});

test('one peer that has the records is enough, although others are silent', async () => {
  const net = new PeerNet();
  const [hanging, old, host] = [net.host('hanging:1'), net.host('old:1', 2), net.host('a:1', 3)];
  await launchWithCustomer(net, old);
  net.meet(hanging, old, host);

  const fresh = launch(net, host, ['off:1']);
  await net.advance(50);
  assert.deepEqual([fresh.awaitsFirstSync, fresh.size], [false, 1]);
});

test('the instances of a first install do not wait for each other to be loaded', async () => {
  const net = new PeerNet();
  const hosts = ['a:1', 'b:1', 'c:1'].map((address) => net.host(address));
  net.meet(...hosts);

  const fresh = hosts.map((host) => launch(net, host));
  await net.advance(50);
  assert.ok(fresh.every(({ awaitsFirstSync }) => !awaitsFirstSync));
});

test('an instance without peers waits while a listed address is silent', async () => {
  const net = new PeerNet();
  const silent = ['unresolved.example:1'];
  const fresh = launch(net, net.host('a:1'), silent);
  await net.advance(5_000, 50);
  assert.ok(fresh.awaitsFirstSync);

  silent.pop();
  await net.advance(600);
  assert.ok(!fresh.awaitsFirstSync);
});
