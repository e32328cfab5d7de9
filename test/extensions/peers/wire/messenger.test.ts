import assert from 'node:assert/strict';
import { afterEach, describe, it } from 'node:test';
import { systemClock } from '../../../../src/base/clock.ts';
import { WireError } from '../../../../src/base/errors.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import { isPeerError } from '../../../support/conformance/transport.ts';
import type { TestMessenger } from '../../../support/peers/messengers.ts';
import { eventually } from '../../../support/time/eventually.ts';

const OTHER_FORMAT = 'peers: a peer uses a different message format, so messages are rejected';
const OTHER_SECRET =
  'peers: a peer has a different secret, so limits and records are not shared with it';

import { startMessenger, stopInstances } from '../../../support/peers/messengers.ts';

afterEach(stopInstances);

for (const name of ['udp', 'tcp'] as const) {
  describe(`the messenger over ${name}`, () => {
    it('delivers messages to their channel with the sender, and counts traffic', async () => {
      const [a, b] = [await startMessenger(name), await startMessenger(name)];
      const subjects = ['membership', 'mesh', 'gossip', 'leader', 'random-leaders'] as const;
      const [ofA, ofB] = [subjects.map(a.channel), subjects.map(b.channel)];
      for (const [i, channel] of ofA.entries())
        channel.send(b.self.address, Buffer.from(`on ${subjects[i]}`));
      await eventually('all messages arrive', () => ofB.every(({ seen }) => seen.length === 1));
      for (const [i, { seen }] of ofB.entries())
        assert.deepEqual(seen, [{ from: a.self, text: `on ${subjects[i]}` }]);
      for (const [i, channel] of ofA.entries()) {
        const response = await channel.request(b.self.address, Buffer.from('?'));
        assert.equal(Buffer.from(response).toString(), `${subjects[i]} to ${a.self.address}: ?`);
      }
      assert.deepEqual(new Set(b.senders.map(({ address }) => address)), new Set([a.self.address]));
      assert.deepEqual(a.senders.at(-1), b.self);
      const sums = (instance: TestMessenger, way: string): Record<string, number[]> => {
        const bytes: Record<string, number[]> = {};
        for (const [traffic, direction, size] of instance.counted)
          if (direction === way) bytes[traffic] = [...(bytes[traffic] ?? []), size];
        return bytes;
      };
      assert.deepEqual(sums(a, 'sent'), sums(b, 'received'));
      assert.deepEqual(sums(b, 'sent'), sums(a, 'received'));
      assert.deepEqual(Object.keys(sums(a, 'sent')).sort(), [...subjects].sort());
      assert.deepEqual([a.rejected, b.rejected], [[], []]);
    });

    it('sends messages up to the maximum size, and rejects larger ones', async () => {
      const [a, b] = [await startMessenger(name), await startMessenger(name)];
      const [from, to] = [a.channel('mesh'), b.channel('mesh')];
      from.send(b.self.address, Buffer.alloc(from.maxPayload, 'x'));
      await eventually('the message arrives', () => to.seen.length === 1);
      assert.equal(to.seen[0]?.text.length, from.maxPayload);
      assert.throws(() => from.send(b.self.address, Buffer.alloc(from.maxPayload + 1)), RangeError);
      assert.ok((a.sent[0]?.bytes.length ?? 0) <= a.transport.maxMessage);
      if (name === 'udp') assert.ok(from.maxPayload >= 1_143, `${from.maxPayload}`);
      const request = Buffer.alloc(from.maxRequest, 'y');
      to.receive({ message() {}, request: (_from, payload) => payload });
      assert.equal(Buffer.compare(await from.request(b.self.address, request), request), 0);
    });

    it('sends no payload in clear text', async () => {
      const [a, b] = [await startMessenger(name), await startMessenger(name)];
      const [from, to] = [a.channel('mesh'), b.channel('mesh')];
      const transmitted: Uint8Array[] = [];
      const request = a.transport.request.bind(a.transport);
      a.transport.request = async (address, bytes) => {
        const response = await request(address, bytes);
        transmitted.push(bytes, response);
        return response;
      };

      const payload = Buffer.from('ip=192.0.2.7');
      from.send(b.self.address, payload);
      assert.ok(Buffer.from(await from.request(b.self.address, payload)).includes(payload));
      await eventually('the message arrives', () => to.seen.length === 1);

      transmitted.push(...a.sent.map(({ bytes }) => bytes));
      const readable = transmitted.map((bytes) => Buffer.from(bytes).includes(payload));
      assert.deepEqual(readable, [false, false, false]);
    });

    it('rejects messages with another secret, and counts them', async () => {
      const [a, stranger] = [
        await startMessenger(name),
        await startMessenger(name, { secret: 'another secret' }),
      ];
      const [of, their] = [a.channel('mesh'), stranger.channel('mesh')];
      their.send(a.self.address, Buffer.from('believe me'));
      await eventually('the rejection is counted', () => a.rejected.length > 0);
      await assert.rejects(their.request(a.self.address, Buffer.from('?')), isPeerError(false));
      await assert.rejects(of.request(stranger.self.address, Buffer.from('?')), isPeerError(false));
      assert.ok(a.rejected.every((reason) => reason === 'unauthenticated'));
      assert.deepEqual(
        [of.seen, a.senders, a.counted.filter(([, way]) => way === 'received')],
        [[], [], []],
      );
    });

    it('continues after any exception of a receiver', async () => {
      const [a, b] = [await startMessenger(name), await startMessenger(name)];
      const from = a.channel('gossip');
      const to = b.channel('gossip');
      const texts: string[] = [];
      to.receive({
        message: (_from, payload) => {
          texts.push(Buffer.from(payload).toString());
          throw texts.length === 1 ? new WireError('is invalid') : new TypeError('unexpected');
        },
        request: () => {
          throw new WireError('is invalid');
        },
      });
      for (const text of ['one', 'two', 'three']) {
        from.send(b.self.address, Buffer.from(text));
        await eventually('the message arrives', () => texts.includes(text));
      }
      await assert.rejects(from.request(b.self.address, Buffer.from('?')), isPeerError(false));
      assert.deepEqual(b.rejected, ['malformed', 'malformed', 'malformed', 'malformed']);
      assert.deepEqual(b.warnings.toSorted(), [OTHER_FORMAT, 'unexpected error'], 'each once');
    });

    it('names another secret on both sides, once', async () => {
      const [a, b] = [await startMessenger(name), await startMessenger(name, { secret: 'other' })];
      const from = a.channel('mesh');
      for (let i = 0; i < 2; i++)
        await assert.rejects(from.request(b.self.address, Buffer.from('?')), /peers\.secret/);
      assert.deepEqual([a.warnings, b.warnings], [[OTHER_SECRET], [OTHER_SECRET]]);
    });

    it('names another message format on both sides, and does not blame the secret', async () => {
      const [a, b] = [await startMessenger(name), await startMessenger(name, { format: 1 })];
      const response = b.channel('mesh').request(a.self.address, Buffer.from('?'));
      await assert.rejects(response, /the peer uses a different message format$/);
      assert.deepEqual([a.warnings, b.warnings], [[OTHER_FORMAT], [OTHER_FORMAT]]);
      assert.deepEqual(a.rejected, ['version']);
    });

    it('rejects messages of an unknown channel', async () => {
      const [a, b] = [await startMessenger(name), await startMessenger(name)];
      const from = a.channel('leader');
      from.send(b.self.address, Buffer.from('x'));
      await eventually('the rejection is counted', () => b.rejected.length > 0);
      await assert.rejects(from.request(b.self.address, Buffer.from('?')), isPeerError(false));
      assert.deepEqual(b.rejected, ['version', 'version']);
    });

    it('detects that a peer has stopped', async () => {
      const [a, b] = [await startMessenger(name), await startMessenger(name)];
      await b.transport.stop();
      await assert.rejects(
        a.channel('membership').request(b.self.address, Buffer.from('?')),
        isPeerError(true),
      );
    });

    it('rejects a peer whose clock is over 10 s off, and logs it once a minute', async () => {
      const clock = new VirtualClock(systemClock.now() + 11_000);
      const [a, late] = [await startMessenger(name), await startMessenger(name, { clock })];
      const of = a.channel('mesh');
      const their = late.channel('mesh');
      for (let i = 0; i < 3; i++) their.send(a.self.address, Buffer.from(`${i}`));
      await eventually('the rejection is counted', () => {
        clock.advance(0);
        return a.rejected.length > 0;
      });
      await assert.rejects(their.request(a.self.address, Buffer.from('?')), isPeerError(false));
      assert.ok(a.rejected.every((reason) => reason === 'clock'));
      assert.equal(a.warnings.length, 1);
      assert.match(a.warnings[0] ?? '', /10 s late or early.*clocks that differ/);
      assert.deepEqual([of.seen, a.senders], [[], []]);
    });

    it('names a lack of CPU as a cause if a message has waited for over 10 s', async () => {
      const clock = new VirtualClock();
      const starved = await startMessenger(name, { clock });
      const peer = await startMessenger(name, { clock });
      starved.channel('mesh');
      const channel = peer.channel('mesh');
      await channel.request(starved.self.address, Buffer.from('?'));

      channel.send(starved.self.address, Buffer.from('late'));
      clock.advance(11_000);
      await eventually('the warning', () => starved.warnings.length > 0);
      assert.match(starved.warnings[0] ?? '', /10 s late.*CPU/);
    });

    it('measures how far the clock of a peer is ahead', async () => {
      const [clock, theirs] = [new VirtualClock(1e12), new VirtualClock(1e12 + 1_500)];
      const [a, b] = [
        await startMessenger(name, { clock }),
        await startMessenger(name, { clock: theirs }),
      ];
      const channel = a.channel('mesh');
      b.channel('mesh');
      for (let second = 0; second < 11; second++) {
        await channel.request(b.self.address, Buffer.from('?'));
        for (const each of [clock, theirs]) each.advance(1_000);
      }
      assert.equal(a.messenger.clocks.differenceOf(b.self.address), 1_500);
      assert.equal(b.messenger.clocks.differenceOf(a.self.address), -1_500);
      assert.match(a.warnings[0] ?? '', /differ by more than 1 s/);
    });
  });
}
