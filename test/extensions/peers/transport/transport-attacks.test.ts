/** Attacks on the peer port without the secret, over real sockets with a virtual clock. */
import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { connect, createServer } from 'node:net';
import { after, before, beforeEach, describe, it } from 'node:test';
import { UnsentRequestError } from '../../../../src/base/errors.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import type { PeerRejection } from '../../../../src/base/vocabulary/telemetry.ts';
import {
  frame,
  HELLO,
  MESSAGE,
  numberedFrame,
  PART,
  PEER_PREFACE,
  REQUEST,
} from '../../../../src/extensions/peers/transport/frame.ts';
import { MAX_PENDING_REQUESTS } from '../../../../src/extensions/peers/transport/transport.ts';
import type { TestTransport } from '../../../support/conformance/transport.ts';
import { isPeerError, startTransport } from '../../../support/conformance/transport.ts';
import { network } from '../../../support/peers/networks.ts';
import { eventually } from '../../../support/time/eventually.ts';

const GREETING = Buffer.concat([PEER_PREFACE, frame(HELLO, Buffer.from('valid hello'))]);

for (const name of ['udp', 'tcp'] as const) {
  describe(`the peer port with ${name}`, () => {
    const clock = new VirtualClock();
    const rejections: PeerRejection[] = [];
    let instance: TestTransport;
    let port: number;
    before(async () => {
      instance = await startTransport(network(name, { clock, maxConnections: 200 }, rejections));
      port = Number(/\d+$/.exec(instance.address)?.[0]);
    });
    after(() => instance.transport.stop());
    beforeEach(() => rejections.splice(0));

    async function open(...bytes: Uint8Array[]): Promise<Socket & { ended: Promise<unknown> }> {
      const socket = connect(port, '127.0.0.1');
      socket.on('error', () => {});
      await once(socket, 'connect');
      socket.resume();
      const ended = new Promise((resolve) => socket.on('close', resolve));
      for (const each of bytes) socket.write(each);
      return Object.assign(socket, { ended });
    }
    /** Asserts that a new peer can connect and gets a response. */
    async function works(): Promise<true> {
      const { transport } = await startTransport(network(name));
      try {
        const response = await transport.request(instance.address, Buffer.from('ping'));
        assert.equal(String(response), 'ping');
      } finally {
        await transport.stop();
      }
      return true;
    }

    it('closes connections with another protocol immediately', async () => {
      for (const bytes of [
        Buffer.from('GET / HTTP/1.1\r\nHost: x\r\n\r\n'),
        Buffer.from([0x16, 3, 1, 2, 0]),
        Buffer.concat([PEER_PREFACE, frame(MESSAGE, Buffer.from('no greeting'))]),
        Buffer.concat([PEER_PREFACE, frame(REQUEST, Buffer.from('no greeting'))]),
        Buffer.concat([PEER_PREFACE, frame(PART, Buffer.from('no greeting'))]),
      ]) {
        const socket = await open(bytes);
        await socket.ended;
      }
      assert.deepEqual(rejections, Array(5).fill('malformed'));
      assert.deepEqual(instance.inbox.messages, []);
    });

    it('closes connections that announce a long greeting before it arrives', async () => {
      const socket = await open(PEER_PREFACE, Buffer.of(HELLO, 0, 2, 1));
      await socket.ended;
      assert.deepEqual(rejections, ['too_large']);
    });

    it('closes connections with an invalid greeting, and ignores the frames after it', async () => {
      const socket = await open(
        PEER_PREFACE,
        frame(HELLO, Buffer.from('valid hello!')),
        frame(MESSAGE, Buffer.from('x')),
      );
      await socket.ended;
      assert.deepEqual(instance.inbox.messages, []);
    });

    it('closes connections that send their greeting too slowly', async () => {
      const silent = await open();
      const slow = await open(PEER_PREFACE.subarray(0, 2));
      await works();
      for (let i = 0; i < 3; i++) {
        clock.advance(1_000);
        slow.write('L'.slice(i));
      }
      await Promise.all([silent.ended, slow.ended]);
      assert.ok(
        rejections.every((reason) => reason === 'unauthenticated' || reason === 'malformed'),
      );
      assert.equal(rejections.length, 2);
    });

    it('closes the oldest of many unauthenticated connections, and none of a peer', async () => {
      const crowd = await Promise.all(Array.from({ length: 128 }, () => open()));
      await works();
      assert.equal(rejections.filter((reason) => reason === 'overloaded').length, 1);
      const more = await Promise.all(Array.from({ length: 20 }, () => open()));
      await works();
      await eventually(
        'the oldest are gone',
        () => crowd.filter(({ closed }) => closed).length >= 21,
      );
      assert.equal(more.filter(({ closed }) => closed).length, 0);
      for (const socket of [...crowd, ...more]) socket.destroy();
    });

    it('limits the number of authenticated connections', async () => {
      await eventually('the other connections are closed', works);
      const peers = await Promise.all(Array.from({ length: 210 }, () => open(GREETING)));
      await eventually('ten are closed', () => peers.filter(({ closed }) => closed).length >= 10);
      assert.ok(rejections.includes('overloaded'));
      for (const socket of peers) socket.destroy();
      await eventually('new connections are accepted', works);
    });

    it('frees all resources of a peer that disconnects during a request', async () => {
      let requests = 0;
      instance.inbox.respond = (request) => {
        requests++;
        return request;
      };
      const whole = frame(REQUEST, Buffer.alloc(100_000));
      const gone = await open(GREETING, whole.subarray(0, 50_000));
      gone.destroy();
      const reset = await open(GREETING, whole.subarray(0, 50_000));
      reset.resetAndDestroy();
      const stuck = await open(GREETING, whole.subarray(0, 50_000));
      await works();
      for (let i = 0; i < 11; i++) {
        clock.advance(1_000);
        await works();
      }
      await stuck.ended;
      assert.equal(requests, 12, 'only complete requests');
      assert.deepEqual(rejections, ['malformed']);
    });

    it('closes connections with requests that are too large or have no ID', async () => {
      const tooLarge = Buffer.of(REQUEST, 0x40, 0, 5);
      for (const bytes of [tooLarge, frame(PART, tooLarge), frame(REQUEST, Buffer.from('?'))]) {
        const socket = await open(GREETING, bytes);
        await socket.ended;
      }
      assert.deepEqual(rejections, ['too_large', 'too_large', 'malformed']);
    });

    it('closes connections that do not read their response, after a timeout', async () => {
      let requests = 0;
      instance.inbox.respond = () => {
        requests++;
        return Buffer.alloc(4 << 20);
      };
      const accepted: Socket[] = [];
      const onAccepted = (message: unknown): void =>
        void accepted.push((message as { socket: Socket }).socket);
      subscribe('net.server.socket', onAccepted);
      const slowReader = connect(port, '127.0.0.1');
      slowReader.on('error', () => {});
      slowReader.pause();
      await once(slowReader, 'connect');
      slowReader.write(Buffer.concat([GREETING, numberedFrame(REQUEST, 1, Buffer.from('?'))]));
      await eventually('the request has arrived', () => requests === 1);
      instance.inbox.respond = (request) => request;
      unsubscribe('net.server.socket', onAccepted);
      const slow = accepted.find(({ remotePort }) => remotePort === slowReader.localPort);
      await works();
      assert.equal(slow?.destroyed, false);
      for (let i = 0; i < 12; i++) clock.advance(1_000);
      assert.equal(slow.destroyed, true);
      slowReader.destroy();
    });

    it('limits the memory for incomplete requests to 64 MiB', async () => {
      const most = frame(REQUEST, Buffer.alloc(4 << 20)).subarray(0, (4 << 20) - 10);
      const peers = await Promise.all(Array.from({ length: 20 }, () => open(GREETING, most)));
      await eventually('some are closed', () => peers.filter(({ closed }) => closed).length >= 4);
      assert.ok(rejections.includes('overloaded'));
      assert.ok(peers.filter(({ closed }) => !closed).length >= 15);
      await works();
      for (const socket of peers) socket.destroy();
      await Promise.all(peers.map(({ ended }) => ended));
      rejections.splice(0);
      assert.equal(
        (await instance.transport.request(instance.address, Buffer.alloc(4 << 20))).length,
        4 << 20,
      );
      assert.deepEqual(rejections, []);
    });
  });

  describe(`a request over ${name}`, () => {
    it('times out by the injected clock', async () => {
      const clock = new VirtualClock();
      const instance = await startTransport(network(name, { clock }));
      const silent = createServer((socket) => socket.on('error', () => {}).resume());
      silent.listen(0, '127.0.0.1');
      await once(silent, 'listening');
      const pending = instance.transport.request(`127.0.0.1:${portOf(silent)}`, Buffer.from('?'));
      await once(silent, 'connection');
      const failed = assert.rejects(pending, isPeerError(false));
      clock.advance(2_999);
      assert.equal(await Promise.race([failed.then(() => 'failed'), tick()]), 'waiting');
      clock.advance(1);
      await failed;
      silent.close();
      await instance.transport.stop();
    });

    it('is reported as not sent while too many requests are pending', async () => {
      const instance = await startTransport(network(name, { clock: new VirtualClock() }));
      const silent = createServer((socket) => socket.on('error', () => {}).resume());
      silent.listen(0, '127.0.0.1');
      await once(silent, 'listening');
      const ask = () => instance.transport.request(`127.0.0.1:${portOf(silent)}`, Buffer.from('?'));

      const pending = Promise.allSettled(Array.from({ length: MAX_PENDING_REQUESTS }, ask));
      await assert.rejects(ask(), UnsentRequestError);

      await instance.transport.stop();
      silent.close();
      for (const result of await pending) {
        assert.ok(result.status === 'rejected' && !(result.reason instanceof UnsentRequestError));
      }
    });

    it('fails if the response is not from a peer', async () => {
      const instance = await startTransport(network(name));
      for (const reply of [
        'HTTP/1.1 400 Bad Request\r\n\r\n',
        '\x04\xff\xff\xff',
        '\x05\0\0\0',
        '',
      ]) {
        const server = createServer((socket) =>
          socket.on('error', () => {}).end(Buffer.from(reply, 'latin1')),
        );
        server.listen(0, '127.0.0.1');
        await once(server, 'listening');
        const pending = instance.transport.request(`127.0.0.1:${portOf(server)}`, Buffer.from('?'));
        await assert.rejects(pending, isPeerError(false));
        server.close();
      }
      await instance.transport.stop();
    });
  });
}

function portOf(server: ReturnType<typeof createServer>): number {
  const address = server.address();
  return address !== null && typeof address === 'object' ? address.port : 0;
}

function tick(): Promise<string> {
  return new Promise((resolve) => setImmediate(() => setImmediate(() => resolve('waiting'))));
}
