/** Records that instances share without Redis. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { WireError } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import type { Customer } from '../../../../src/customers/records/record.ts';
import { Records } from '../../../../src/customers/records/records.ts';
import { PeerRecordStore } from '../../../../src/extensions/peers/records/peer-record-store.ts';
import { errorLogOf } from '../../../support/stand-ins/error-log.ts';
import type { NetHost } from '../../../support/stand-ins/peer-net.ts';
import { PeerNet } from '../../../support/stand-ins/peer-net.ts';

const PRO: Customer = { plan: 'pro' };

async function join(net: PeerNet, host: NetHost): Promise<Records> {
  const { clock, random } = net;
  const { channel, membership } = host;
  const records = new Records(clock, new PeerRecordStore({ clock, random, channel, membership }));
  void records.start(silentLogger, errorLogOf(silentLogger));
  await net.advance(20);
  return records;
}

test('a change reaches all peers at once, and others later', async () => {
  const net = new PeerNet();
  const hosts = ['a:1', 'b:1', 'c:1'].map((address) => net.host(address));
  const [first, second, third] = hosts as [NetHost, NetHost, NetHost];
  net.meet(first, second);
  const [a, b] = [await join(net, first), await join(net, second)];
  const ids = Array.from({ length: 2_500 }, (_, i) => `jwt:sub=${i}`);
  await a.put(ids.map((client) => ({ kind: 'customer', client, value: PRO })));
  await net.advance(10);
  assert.equal(b.size, 2_500);
  net.meet(first, second, third);
  const c = await join(net, third);
  assert.equal(c.size, 2_500, 'a new instance has all records when it has started');

  net.partition([first], [second, third]);
  await a.put([{ kind: 'customer', client: 'jwt:sub=1', value: null }]);
  await c.put([{ kind: 'customer', client: 'jwt:sub=2', value: null }]);
  await net.advance(10);
  assert.deepEqual(
    [b.ofClient('customer', 'jwt:sub=1'), b.ofClient('customer', 'jwt:sub=2')],
    [PRO, undefined],
  );
  net.heal();
  await net.advance(30_000, 50);
  for (const each of [a, b, c]) {
    assert.deepEqual(
      [each.ofClient('customer', 'jwt:sub=1'), each.ofClient('customer', 'jwt:sub=2'), each.size],
      [undefined, undefined, 2_500],
    );
  }
});

test('malformed records of a peer are invalid input, and change nothing', async (t) => {
  const net = new PeerNet();
  const host = net.host('a:1');
  const receive = t.mock.method(host.channel, 'receive');
  const records = await join(net, host);
  const receiver = receive.mock.calls[0]?.arguments[0];
  assert.ok(receiver);

  const malformedFields = ['[[],0,5,false,false]', '[[],0,""]'];
  const malformedRecords = ['[[null],0,"",false,false]', '[[["b:a",1,{}],[5]],0,"",false,false]'];
  const texts = ['', 'null', '[]', ...malformedFields, ...malformedRecords];
  for (const text of texts) {
    assert.throws(() => receiver.request(host.membership.self, Buffer.from(text)), WireError, text);
  }
  assert.equal(records.size, 0);
});

test('a slow fetch of many records is not started again by each sync', async () => {
  const net = new PeerNet();
  const [first, second] = [net.host('a:1'), net.host('b:1')];
  const a = await join(net, first);
  const ids = Array.from({ length: 2_500 }, (_, i) => `jwt:sub=${i}`);
  await a.put(ids.map((client) => ({ kind: 'customer', client, value: PRO })));
  a.stop();

  net.delayMs = 1_000;
  net.meet(first, second);
  const b = await join(net, second);
  await net.advance(5_500, 50);
  assert.equal(net.requests, 3, 'one request for each page');
  await net.advance(1_000, 50);
  assert.equal(b.size, 2_500);
});

/** Starts peers that have the same customers, and that do not sync by themselves. */
async function peersWithCustomers(net: PeerNet, customers: number): Promise<readonly NetHost[]> {
  const hosts = ['a:1', 'b:1', 'c:1', 'd:1'].map((address) => net.host(address));
  const versions = Array.from({ length: customers }, (_, i) => [`c:${i}`, 1, PRO] as const);
  for (const host of hosts) {
    const records = await join(net, host);
    records.replica.merge(versions);
    records.stop();
  }
  return hosts;
}

for (const roundTripMs of [200, 2_000]) {
  test(`at a round trip of ${roundTripMs} ms, one of several peers sends the records`, async (t) => {
    const net = new PeerNet();
    const peers = await peersWithCustomers(net, 20_000);
    const newcomer = net.host('new:1');
    net.meet(newcomer, ...peers);
    net.delayMs = roundTripMs / 2;

    const request = t.mock.method(newcomer.channel, 'request');
    const records = await join(net, newcomer);
    await net.advance(30 * roundTripMs, 20);
    records.stop();
    await net.advance(2 * roundTripMs, 20);

    const responses = await Promise.all(request.mock.calls.map(({ result }) => result));
    const received = responses.flatMap((each) => JSON.parse(String(each))).length;
    assert.equal(records.size, 20_000);
    // Until a first page has arrived, each sync asks another peer for its first page.
    assert.ok(received <= (roundTripMs < 500 ? 20_000 : 23_000), `${received} records`);
  });
}

test('a peer that hangs does not hold back the records of the others', async (t) => {
  const net = new PeerNet();
  const peers = await peersWithCustomers(net, 2_500);
  const newcomer = net.host('new:1');
  net.meet(newcomer, ...peers);

  const hang = () => Promise.withResolvers<Uint8Array>().promise;
  t.mock.method(newcomer.channel, 'request').mock.mockImplementationOnce(hang);
  const records = await join(net, newcomer);
  await net.advance(2_000, 20);

  assert.equal(records.size, 2_500);
});

test('an instance catches up with a change that a fetch in progress has missed', async () => {
  const net = new PeerNet();
  const [first, second] = [net.host('a:1'), net.host('b:1')];
  const [a, b] = [await join(net, first), await join(net, second)];
  for (const each of [a, b]) each.stop();
  net.meet(first, second);
  net.delayMs = 100;

  // The responses to this call are on their way when the customer is added.
  void b.catchUp();
  await net.advance(350);
  a.replica.merge([['c:jwt:sub=1', 1, PRO]]);
  const found = b.catchUp().then(() => b.ofClient('customer', 'jwt:sub=1'));
  await net.advance(1_000);

  assert.deepEqual(await found, PRO);
});

test('an unreachable oldest peer does not hold back the records of the others', async () => {
  const net = new PeerNet();
  const [lost, old, young] = [net.host('a:1'), net.host('b:1'), net.host('c:1')];
  const records = await join(net, old);
  await records.put([{ kind: 'customer', client: 'jwt:sub=1', value: PRO }]);
  records.stop();
  net.meet(lost, old, young);
  net.partition([lost], [old, young]);

  const { clock, random } = net;
  const { channel, membership } = young;
  const store = new PeerRecordStore({ clock, random, channel, membership });
  const fetched = store.fetchFromOldest();
  await net.advance(10_000, 50);

  assert.equal(await fetched, false, 'the fetch has to be repeated');
  assert.deepEqual(new Records(clock, store).ofClient('customer', 'jwt:sub=1'), PRO);
});

test('an instance catches up with a change that only one of its peers has', async () => {
  const net = new PeerNet();
  const [first, second] = [net.host('a:1'), net.host('b:1')];
  const others = Array.from({ length: 8 }, (_, i) => net.host(`other-${i}:1`));
  const [a, b] = [await join(net, first), await join(net, second)];
  for (const host of others) (await join(net, host)).stop();
  a.stop();
  b.stop();
  await a.put([{ kind: 'customer', client: 'jwt:sub=1', value: PRO }]);
  net.meet(first, second, ...others);

  const caughtUp = b.catchUp();
  await net.advance(100);
  assert.equal(await caughtUp, true);
  assert.deepEqual(b.ofClient('customer', 'jwt:sub=1'), PRO);

  net.partition([first], [second, ...others]);
  const withoutPeer = b.catchUp();
  await net.advance(5_000, 50);
  assert.equal(await withoutPeer, false);
});

test('a late change loses to a later removal that its instance has missed', async () => {
  const net = new PeerNet();
  const [first, second] = [net.host('a:1'), net.host('b:1')];
  const [a, b] = [await join(net, first), await join(net, second)];
  const id = { kind: 'customer', client: 'jwt:sub=1' } as const;

  const requestedAt = net.clock.monotonic();
  await net.advance(1_000);
  await b.put([{ ...id, value: null }]);
  await net.advance(1_000);
  await a.update([{ id, compute: () => PRO }], { requestedAt });

  net.meet(first, second);
  await net.advance(2_000, 50);
  assert.deepEqual([a.read(id), b.read(id)], [undefined, undefined]);
});

test('the wait for a copy ends when the peers have the record, or when one hangs', async () => {
  const net = new PeerNet();
  const [first, second] = [net.host('a:1'), net.host('b:1')];
  const [a, b] = [await join(net, first), await join(net, second)];
  for (const each of [a, b]) each.stop();
  net.meet(first, second);

  for (const [delayMs, expected] of [
    [100, {}],
    [60_000, undefined],
  ] as const) {
    net.delayMs = delayMs;
    const id = { kind: 'block', client: `after=${delayMs}` } as const;
    await a.put([{ ...id, value: {} }]);
    const copy = a.waitForCopy(id).then(() => b.read(id));
    await net.advance(1_500, 50);
    assert.deepEqual(await copy, expected);
  }
});
