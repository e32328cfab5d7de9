/**
 * Attackers who can read and send packets, but do not know the secret. Instances use real sockets.
 */
import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { connect } from 'node:net';
import { afterEach, describe, it } from 'node:test';
import { systemClock } from '../../../../src/base/clock.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import {
  frame,
  HELLO,
  MESSAGE,
  PEER_PREFACE,
  REQUEST,
} from '../../../../src/extensions/peers/transport/frame.ts';
import { Envelope } from '../../../../src/extensions/peers/wire/envelope.ts';
import type { TestMessenger } from '../../../support/peers/messengers.ts';
import { SECRET, startMessenger, stopInstances } from '../../../support/peers/messengers.ts';
import { eventually } from '../../../support/time/eventually.ts';

afterEach(stopInstances);

/** Sends packets to an instance from any port. */
async function inject(to: TestMessenger, ...packets: Uint8Array[]): Promise<void> {
  const socket = createSocket('udp4');
  const port = Number(/\d+$/.exec(to.self.address)?.[0]);
  for (const each of packets)
    await new Promise((resolve) => socket.send(each, port, '127.0.0.1', resolve));
  socket.close();
}

describe('a message', () => {
  it('is sealed once for all recipients, and again if a recipient gets it twice', async () => {
    const [a, b, c] = [
      await startMessenger('udp'),
      await startMessenger('udp'),
      await startMessenger('udp'),
    ];
    const from = a.channel('mesh');
    const to = [b.channel('mesh'), c.channel('mesh')];
    const payloads = [Buffer.from('one'), Buffer.from('two')];
    for (const { self } of [b, c]) for (const payload of payloads) from.send(self.address, payload);
    assert.equal(new Set(a.sent.map(({ bytes }) => bytes)).size, 2);
    for (const payload of payloads) from.send(b.self.address, payload);
    assert.equal(new Set(a.sent.map(({ bytes }) => bytes)).size, 4);
    await eventually(
      'all messages arrive',
      () => to[0]?.seen.length === 4 && to[1]?.seen.length === 2,
    );
    assert.deepEqual([b.rejected, c.rejected], [[], []]);
  });

  it('is sealed again after a second, because it contains its time', async () => {
    const clock = new VirtualClock(systemClock.now());
    const a = await startMessenger('udp', { clock });
    const from = a.channel('mesh');
    const payload = Buffer.from('again and again');
    from.send('127.0.0.1:9', payload);
    clock.advance(999);
    from.send('127.0.0.1:10', payload);
    clock.advance(1);
    from.send('127.0.0.1:11', payload);
    assert.equal(a.sent[0]?.bytes, a.sent[1]?.bytes);
    assert.notEqual(a.sent[1]?.bytes, a.sent[2]?.bytes);
  });

  it('is rejected if an attacker replays, truncates, modifies or redirects it', async () => {
    const [a, b, c] = [
      await startMessenger('udp'),
      await startMessenger('udp'),
      await startMessenger('udp'),
    ];
    const [from, to, other] = [a.channel('leader'), b.channel('leader'), c.channel('leader')];
    from.send(b.self.address, Buffer.from('a total for b'));
    await eventually('the message arrives', () => to.seen.length === 1);
    const recorded = Buffer.from(a.sent[0]?.bytes ?? []);
    const changed = Buffer.from(recorded);
    changed.writeUInt8(changed.readUInt8(changed.length - 20) ^ 1, changed.length - 20);
    await inject(
      b,
      recorded,
      recorded,
      changed,
      recorded.subarray(0, 60),
      recorded.subarray(0, 5),
      Buffer.alloc(0),
    );
    await inject(c, recorded);
    await inject(a, recorded);
    await eventually(
      'all rejections are counted',
      () => b.rejected.length === 6 && c.rejected.length === 1 && a.rejected.length === 1,
    );
    assert.deepEqual(b.rejected.sort(), [
      ...['malformed', 'malformed', 'replayed', 'replayed', 'unauthenticated', 'unauthenticated'],
    ]);
    assert.deepEqual([a.rejected, c.rejected], [['unauthenticated'], ['unauthenticated']]);
    assert.deepEqual([to.seen.length, other.seen.length, from.seen.length], [1, 0, 0]);
  });

  it('to all peers is accepted once by each, and never by its sender', async () => {
    const [a, b, c] = [
      await startMessenger('udp'),
      await startMessenger('udp'),
      await startMessenger('udp'),
    ];
    const [from, to, other] = [a.channel('mesh'), b.channel('mesh'), c.channel('mesh')];
    from.send(b.self.address, Buffer.from('true for all'));
    await eventually('the message arrives', () => to.seen.length === 1);
    const recorded = Buffer.from(a.sent[0]?.bytes ?? []);
    await inject(c, recorded, recorded);
    await inject(a, recorded);
    await eventually(
      'all rejections are counted',
      () => c.rejected.length === 1 && a.rejected.length === 1,
    );
    assert.equal(other.seen.length, 1);
    assert.deepEqual([c.rejected, a.rejected, from.seen], [['replayed'], ['replayed'], []]);
  });

  it('from another instance with the same address is rejected and logged', async () => {
    const a = await startMessenger('udp');
    const twin = await startMessenger('udp', {
      address: a.self.address,
      incarnation: a.self.incarnation + 5,
    });
    twin.channel('mesh').send(a.self.address, Buffer.from('I am you'));
    await eventually('a message is logged', () => a.warnings.length === 1);
    assert.match(a.warnings[0] ?? '', /peers\.advertise/);
    assert.deepEqual(a.rejected, ['replayed']);
  });

  it('to an alias of the sender itself gets a response', async () => {
    const a = await startMessenger('udp');
    const channel = a.channel('membership');
    const alias = a.self.address.replace('127.0.0.1', 'localhost');
    assert.match(
      Buffer.from(await channel.request(alias, Buffer.from('?'))).toString(),
      /^membership to 127/,
    );
    assert.deepEqual(a.senders, []);
  });

  it('still arrives after 20,000 random packets, which have no effect', async () => {
    const [a, b] = [await startMessenger('udp'), await startMessenger('udp')];
    const to = b.channel('mesh');
    const from = a.channel('mesh');
    from.send(b.self.address, Buffer.from('before'));
    await eventually('the message arrives', () => to.seen.length === 1);
    const recorded = a.sent[0]?.bytes ?? new Uint8Array();
    const noise = Array.from({ length: 20_000 }, (_, i) => {
      const bytes = Buffer.from(recorded);
      for (let j = 0; j < 1 + (i % 3); j++)
        bytes[(i * 31 + j * 17) % bytes.length] = (i * 7 + j) & 255;
      return bytes;
    });
    await inject(b, ...noise);
    await eventually('valid messages arrive', () => {
      from.send(b.self.address, Buffer.from('after'));
      return to.seen.length > 1;
    });
    assert.ok(b.rejected.length > 1_000);
    assert.deepEqual(new Set(to.seen.map(({ text }) => text)), new Set(['before', 'after']));
  });

  it('still arrives after 500 mutated TCP streams, which have no effect', async () => {
    const [a, b] = [await startMessenger('tcp'), await startMessenger('tcp')];
    const to = b.channel('mesh');
    const from = a.channel('mesh');
    from.send(b.self.address, Buffer.from('before'));
    await eventually('the message arrives', () => to.seen.length === 1);
    const stranger = new Envelope(
      { ...a.self, incarnation: a.self.incarnation + 1 },
      ['another secret'],
      systemClock,
    );
    const stream = Buffer.concat([
      PEER_PREFACE,
      frame(HELLO, stranger.seal('hello', 0, new Uint8Array()).bytes),
      frame(MESSAGE, a.sent[0]?.bytes ?? new Uint8Array()),
      frame(REQUEST, stranger.seal('request', 2, Buffer.from('?')).bytes),
    ]);
    const port = Number(/\d+$/.exec(b.self.address)?.[0]);
    const noise = Array.from({ length: 500 }, (_, i) => {
      const bytes = Buffer.from(
        stream.subarray(0, i % 5 === 0 ? (i * 13) % stream.length : stream.length),
      );
      for (let j = 0; j < i % 4 && bytes.length > 0; j++)
        bytes[(i * 31 + j * 17) % bytes.length] = (i * 7 + j) & 255;
      return bytes;
    });
    await Promise.all(
      noise.map(
        (bytes) =>
          new Promise((resolve) => {
            const socket = connect(port, '127.0.0.1', () => socket.end(bytes));
            socket
              .on('error', () => {})
              .on('close', resolve)
              .resume();
          }),
      ),
    );
    const response = await from.request(b.self.address, Buffer.from('?'));
    assert.match(Buffer.from(response).toString(), /^mesh to/);
    from.send(b.self.address, Buffer.from('after'));
    await eventually('the message arrives', () => to.seen.length === 2);
    assert.ok(b.rejected.length > 300);
    assert.ok(
      b.rejected.every((reason) =>
        ['malformed', 'too_large', 'unauthenticated', 'overloaded'].includes(reason),
      ),
    );
  });
});

it('a connection with a valid greeting is closed after 64 forged messages', async () => {
  const receiver = await startMessenger('tcp');
  const self = { address: '127.0.0.1:1', incarnation: 1 };
  const hello = new Envelope(self, [SECRET], systemClock).seal('hello', 0, new Uint8Array());
  const forged = new Envelope(self, ['another secret'], systemClock).seal(
    'message',
    1,
    hello.bytes,
  );

  const port = Number(/\d+$/.exec(receiver.self.address)?.[0]);
  const socket = connect(port, '127.0.0.1').on('error', () => {});
  const frames = Array.from({ length: 1_000 }, () => frame(MESSAGE, forged.bytes));
  socket.resume().end(Buffer.concat([PEER_PREFACE, frame(HELLO, hello.bytes), ...frames]));
  await eventually('the connection is closed', () => socket.closed);
  assert.equal(receiver.rejected.length, 64);
});

describe('a request', () => {
  /** Sends the requests of `sender` to `target`, whichever member they name. */
  function divert(sender: TestMessenger, target: TestMessenger): void {
    const request = sender.transport.request.bind(sender.transport);
    sender.transport.request = (_to, bytes) => request(target.self.address, bytes);
  }

  for (const subject of ['mesh', 'gossip', 'leader', 'random-leaders', 'records'] as const) {
    it(`of ${subject} is valid only for the member that it names`, async () => {
      const [sender, named, other] = [
        await startMessenger('tcp'),
        await startMessenger('tcp'),
        await startMessenger('tcp'),
      ];
      other.channel(subject);
      divert(sender, other);
      await assert.rejects(sender.channel(subject).request(named.self.address, Buffer.from('?')), {
        refused: false,
      });
      assert.deepEqual(other.rejected, ['unauthenticated']);
    });
  }

  it('of records is rejected if it names no member', async () => {
    const RECORDS = 9;
    const [sender, receiver] = [await startMessenger('tcp'), await startMessenger('tcp')];
    receiver.channel('records');
    const envelope = new Envelope(
      { address: '127.0.0.1:1', incarnation: 1 },
      [SECRET],
      systemClock,
    );
    const { bytes } = envelope.seal('request', RECORDS, Buffer.from('?'));
    await assert.rejects(sender.transport.request(receiver.self.address, bytes));
    assert.deepEqual(receiver.rejected, ['unauthenticated']);
  });

  it('to join is valid at another address than the advertised one', async () => {
    const [sender, member] = [await startMessenger('tcp'), await startMessenger('tcp')];
    member.channel('membership');
    divert(sender, member);
    await sender.channel('membership').request('alias.internal:7946', Buffer.from('?'));
    assert.deepEqual(member.rejected, []);
  });
});
