/**
 * Membership over real sockets. Everything that does not need them is tested on a virtual network.
 */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { it } from 'node:test';
import { systemClock } from '../../../../src/base/clock.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import type { PeerRejection } from '../../../../src/base/vocabulary/telemetry.ts';
import { Swim } from '../../../../src/extensions/peers/membership/swim.ts';
import { Messenger } from '../../../../src/extensions/peers/wire/messenger.ts';
import type { TransportName } from '../../../support/peers/networks.ts';
import { network } from '../../../support/peers/networks.ts';
import { errorLogOf } from '../../../support/stand-ins/error-log.ts';
import { eventually } from '../../../support/time/eventually.ts';

async function startMember(t: TestContext, name: TransportName) {
  const { transport, address } = await network(name).create();
  await transport.start();
  t.after(() => transport.stop());
  const self = { address: address(), incarnation: systemClock.now() };
  const rejected: PeerRejection[] = [];
  const traffic = { sent: 0, received: 0 };
  const telemetry = {
    peerMessage: (_traffic: string, direction: 'sent' | 'received') => void traffic[direction]++,
    peerMessageRejected: (reason: PeerRejection) => void rejected.push(reason),
  };
  const common = {
    clock: systemClock,
    telemetry,
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
  };
  const messenger = new Messenger({
    ...common,
    self,
    secrets: ['a secret that is only used in tests'],
    transport,
  });
  const channel = messenger.channel('membership');
  const swim = new Swim({ ...common, self, channel, random: seededRandom(self.incarnation) });
  messenger.onReceived((from) => swim.receivedFrom(from));
  swim.start();
  t.after(() => swim.stop());
  const sees = (other: { readonly swim: Swim }): string | undefined =>
    swim.all.find((member) => member.address === other.swim.self.address)?.state;
  return { swim, transport, traffic, rejected, sees, port: Number(/\d+$/.exec(self.address)?.[0]) };
}

for (const name of ['udp', 'tcp'] as const) {
  it(`over ${name}: instances join, one leaves, one stops without a goodbye`, async (t) => {
    const [a, b, c] = [
      await startMember(t, name),
      await startMember(t, name),
      await startMember(t, name),
    ];
    b.swim.discovered([a.swim.self.address, b.swim.self.address]);
    c.swim.discovered([b.swim.self.address]);
    await Promise.all([b.swim.joined(5_000), c.swim.joined(5_000)]);
    assert.equal(b.sees(a), 'alive');
    await eventually('all instances are peers', () =>
      [a, b, c].every(({ swim }) => swim.peers.length === 2),
    );

    c.swim.stop();
    await eventually('c has left', () => a.sees(c) === 'gone' && b.sees(c) === 'gone');
    await c.transport.stop();
    await b.transport.stop();
    await eventually('b has stopped', () => a.sees(b) === 'gone');
    assert.equal(a.swim.visibleShare, 1);
    for (const { rejected } of [a, b, c]) assert.deepEqual(rejected, []);
  });

  it(`over ${name}: an instance knows itself and its peers by all their names`, async (t) => {
    const [a, b] = [await startMember(t, name), await startMember(t, name)];
    a.swim.discovered([`localhost:${a.port}`]);
    // A request and a response, each sent and received by this instance.
    await eventually(
      'the instance has received its own messages',
      () => a.traffic.sent === 2 && a.traffic.received === 2,
    );
    assert.deepEqual(a.swim.all, []);
    a.swim.discovered([`localhost:${a.port}`, `LOCALHOST:${b.port}`, `localhost:${b.port}`]);
    await eventually('b is found', () => a.sees(b) === 'alive' && b.sees(a) === 'alive');
    for (const { swim } of [a, b]) {
      assert.equal(swim.all.length, 1);
      assert.equal(swim.visibleShare, 1);
    }
    assert.deepEqual([a.rejected, b.rejected], [[], []]);
  });
}

it('an invalid message is counted and has no other effect', async (t) => {
  const [a, b] = [await startMember(t, 'udp'), await startMember(t, 'udp')];
  const stranger = new Messenger({
    self: { address: b.swim.self.address, incarnation: b.swim.self.incarnation },
    secrets: ['a secret that is only used in tests'],
    transport: b.transport,
    clock: systemClock,
    telemetry: { peerMessage: () => {}, peerMessageRejected: () => {} },
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
  });
  const channel = stranger.channel('membership');
  for (const bytes of ['', '\xff', '\x00', '\x04\x09'])
    channel.send(a.swim.self.address, Buffer.from(bytes, 'latin1'));
  await eventually('four rejections', () => a.rejected.length === 4);
  assert.deepEqual(new Set(a.rejected), new Set(['malformed']));
  await assert.rejects(channel.request(a.swim.self.address, Buffer.from('\x07')));
  assert.equal(a.rejected.length, 5);
  assert.equal(a.swim.visibleShare, 1);
});
