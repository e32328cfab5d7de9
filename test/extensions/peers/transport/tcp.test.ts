import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Server, Socket } from 'node:net';
import { createServer } from 'node:net';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { codeOf } from '../../../../src/base/errors.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import type { PeerRejection } from '../../../../src/base/vocabulary/telemetry.ts';
import { sendAndResetSync } from '../../../support/clients/resets.ts';
import type { TestTransport } from '../../../support/conformance/transport.ts';
import {
  deliver,
  startTransport,
  transportConformance,
} from '../../../support/conformance/transport.ts';
import { freePort } from '../../../support/machine/free-port.ts';
import { HAS_IPV6, network } from '../../../support/peers/networks.ts';
import { eventually } from '../../../support/time/eventually.ts';

transportConformance('tcp', async () => network('tcp'));
if (HAS_IPV6) transportConformance('tcp over IPv6', async () => network('tcp', {}, [], '::1'));

describe('messages over TCP', () => {
  let clock: VirtualClock;
  let rejections: PeerRejection[];
  let instance: TestTransport;
  let peer: Server;
  let accepted: Socket[];
  let address: string;
  beforeEach(async () => {
    clock = new VirtualClock();
    rejections = [];
    instance = await startTransport(network('tcp', { clock }, rejections));
    accepted = [];
    peer = createServer((socket) => {
      socket.on('error', () => {});
      accepted.push(socket.pause());
    });
    const port = await freePort();
    await once(peer.listen(port, '127.0.0.1'), 'listening');
    address = `127.0.0.1:${port}`;
  });
  afterEach(async () => {
    await instance.transport.stop();
    for (const socket of accepted) socket.destroy();
    peer.close();
  });

  /** Flushes the messages of this iteration. */
  function endIteration(): void {
    clock.advance(0);
  }

  it('of one iteration are sent in one write, over one connection, after one greeting', async () => {
    for (const text of ['a', 'bc', '']) instance.transport.send(address, Buffer.from(text));
    await once(peer, 'connection');
    instance.transport.send(address, Buffer.from('d'));
    endIteration();
    const got: Buffer[] = [];
    accepted[0]?.on('data', (chunk: Buffer) => got.push(chunk)).resume();
    const expected =
      'SLU1\x01\0\0\x0bvalid hello\x02\0\0\x01a\x02\0\0\x02bc\x02\0\0\0\x02\0\0\x01d';
    await eventually('all messages arrive', () => {
      endIteration();
      return Buffer.concat(got).toString('latin1') === expected;
    });
    assert.equal(accepted.length, 1);
  });

  it('are not read from a connection that was reset before it was accepted', async (t) => {
    const other = await startTransport(network('tcp'));
    t.after(() => other.transport.stop());
    const port = Number(instance.address.split(':')[1]);

    sendAndResetSync(port, 'SLU1\x01\0\0\x0bvalid hello\x02\0\0\x05reset');
    await deliver(other, instance, 'later');

    assert.ok(!instance.inbox.messages.includes('reset'));
  });

  it('to a peer that does not read are dropped and counted, and delay no others', async (t) => {
    const other = await startTransport(network('tcp'));
    t.after(() => other.transport.stop());
    const block = Buffer.alloc(60_000);
    for (let i = 0; i < 2_000; i++) {
      instance.transport.send(address, block.subarray(i % 7));
      endIteration();
      if (i % 100 === 0) await new Promise((resolve) => setImmediate(resolve));
    }
    assert.ok(rejections.filter((reason) => reason === 'overloaded').length > 1_000);
    await eventually('messages to other peers arrive', () => {
      instance.transport.send(other.address, Buffer.from('hello'));
      endIteration();
      return other.inbox.messages.includes('hello');
    });
  });

  it('to a peer that sends no acknowledgments use a new connection after 4 s', async () => {
    instance.transport.send(address, Buffer.from('x'));
    await eventually('the instance is connected', () => {
      endIteration();
      return accepted.length === 1;
    });
    const gone = new Promise((resolve) => accepted[0]?.resume().on('close', resolve));
    await eventually('the message is sent', () => (accepted[0]?.bytesRead ?? 0) > 19);
    clock.advance(3_500);
    assert.equal(accepted[0]?.closed, false);
    clock.advance(1_000);
    await gone;
    instance.transport.send(address, Buffer.from('y'));
    clock.advance(200);
    await eventually('the instance reconnects', () => accepted.length === 2);
  });

  for (const [event, ending] of [
    ['is replaced', 'ECONNRESET'],
    ['closes at a shutdown', 'end'],
  ]) {
    it(`are followed by ${ending} when their connection ${event}`, async () => {
      instance.transport.send(address, Buffer.from('x'));
      await eventually('the message arrives', () => (accepted[0]?.resume().bytesRead ?? 0) > 19);
      const ended = new Promise((resolve) => {
        accepted[0]?.on('end', () => resolve('end')).on('error', (error) => resolve(codeOf(error)));
      });

      if (event === 'is replaced') clock.advance(4_500);
      else await instance.transport.stop();
      assert.equal(await ended, ending);
    });
  }

  it('use one connection as long as the peer sends acknowledgments', async () => {
    const other = await startTransport(network('tcp', { clock }));
    let connections = 0;
    instance.inbox.respond = () => undefined;
    const admit = other.inbox.admit.bind(other.inbox);
    other.inbox.admit = (hello) => {
      connections++;
      return admit(hello);
    };
    for (let i = 0; i < 40; i++) {
      instance.transport.send(other.address, Buffer.from(`message ${i}`));
      await eventually('the message arrives', () => {
        endIteration();
        return other.inbox.messages.includes(`message ${i}`);
      });
      clock.advance(1_000);
      // The acknowledgment arrives over a real socket, so wait for it before advancing the clock.
      for (let j = 0; j < 5; j++) await new Promise((resolve) => setImmediate(resolve));
    }
    assert.equal(connections, 1);
    await other.transport.stop();
  });

  it('to an unreachable peer are retried with backoff, and old ones are dropped', async () => {
    peer.close();
    const tries: number[] = [];
    const start = clock.monotonic();
    const listening = createServer((socket) => {
      tries.push(clock.monotonic() - start);
      socket.on('error', () => {}).destroy();
    });
    listening.listen(Number(address.split(':')[1]), '127.0.0.1');
    await once(listening, 'listening');
    for (let ms = 0; ms < 30_000; ms += 50) {
      if (ms % 500 === 0) instance.transport.send(address, Buffer.from(`at ${ms}`));
      clock.advance(50);
      await new Promise((resolve) => setImmediate(resolve));
      await new Promise((resolve) => setImmediate(resolve));
    }
    assert.ok(tries.length >= 7 && tries.length <= 16, `tried at ${tries.join(', ')}`);
    const last = (tries.at(-1) ?? 0) - (tries.at(-2) ?? 0);
    assert.ok(last >= 2_500, `tried at ${tries.join(', ')}`);
    listening.close();
  });

  it('reach a peer that was away for long as soon as it connects', async () => {
    instance.inbox.peer = address;
    peer.close();
    for (let ms = 0; ms < 30_000; ms += 50) {
      instance.transport.send(address, Buffer.from('lost'));
      clock.advance(50);
      await new Promise((resolve) => setImmediate(resolve));
    }
    const again = await startTransport(network('tcp'), address);
    again.transport.send(instance.address, Buffer.from('hello'));
    await eventually('the peer connects', () => instance.inbox.messages.length === 1);
    instance.transport.send(address, Buffer.from('a call'));
    await eventually('the instance connects without waiting', () => {
      endIteration();
      return again.inbox.messages.includes('a call');
    });
    await again.transport.stop();
  });

  it('reach a restarted peer', async () => {
    const net = network('tcp');
    const [a, b] = [await startTransport(net), await startTransport(net)];
    await deliver(a, b, 'one');
    await b.transport.stop();
    for (let i = 0; i < 20; i++) a.transport.send(b.address, Buffer.from('lost'));
    const again = await startTransport(net, b.address);
    await deliver(a, again, 'two');
    await a.transport.stop();
    await again.transport.stop();
  });

  it('do not keep idle connections open', async () => {
    const other = await startTransport(network('tcp', { clock }));
    instance.transport.send(other.address, Buffer.from('hello'));
    await eventually('the message arrives', () => {
      endIteration();
      return other.inbox.messages.length === 1;
    });
    instance.transport.send(address, Buffer.from('x'));
    await eventually('the instance is connected', () => accepted.length === 1);
    for (let i = 0; i < 70; i++) {
      clock.advance(1_000);
      await new Promise((resolve) => setImmediate(resolve));
    }
    await eventually('the connection is closed', () => accepted[0]?.resume().closed === true);
    await other.transport.stop();
  });
});
