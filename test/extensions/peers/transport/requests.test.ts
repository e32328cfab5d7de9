/** Requests share one connection per peer. A relay between the instances counts and breaks it. */
import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import type { AddressInfo, Socket } from 'node:net';
import { connect, createServer } from 'node:net';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { UnsentRequestError } from '../../../../src/base/errors.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import type { PeerRejection } from '../../../../src/base/vocabulary/telemetry.ts';
import {
  frame,
  HELLO,
  numberedFrame,
  PEER_PREFACE,
  REQUEST,
} from '../../../../src/extensions/peers/transport/frame.ts';
import {
  MAX_PENDING_BYTES,
  MAX_PENDING_REQUESTS,
  MAX_REQUEST,
  REQUEST_TIMEOUT_MS,
} from '../../../../src/extensions/peers/transport/transport.ts';
import type { TestTransport } from '../../../support/conformance/transport.ts';
import { isPeerError, startTransport } from '../../../support/conformance/transport.ts';
import { freePort } from '../../../support/machine/free-port.ts';
import { network } from '../../../support/peers/networks.ts';
import { eventually } from '../../../support/time/eventually.ts';

function portOf(address: string): number {
  return Number(address.split(':')[1]);
}

/** Calls `listener` when the next new socket fails, before the owner of the socket learns of it. */
function beforeNextSocketError(listener: () => void): void {
  const onSocket = (message: unknown): void => {
    unsubscribe('net.client.socket', onSocket);
    (message as { socket: Socket }).socket.prependOnceListener('error', listener);
  };
  subscribe('net.client.socket', onSocket);
}

/** Forwards connections to an instance. */
class Relay {
  /** The sockets that the relay has accepted, and those that it has opened for them. */
  readonly connections: { accepted: Socket; opened: Socket }[] = [];
  readonly server = createServer();

  get address(): string {
    return `127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  async start(target: string, port = 0): Promise<void> {
    this.server.on('connection', (accepted) => {
      const opened = connect(portOf(target), '127.0.0.1');
      accepted.on('error', () => {}).pipe(opened);
      opened.on('error', () => {}).pipe(accepted);
      this.connections.push({ accepted, opened });
    });
    await once(this.server.listen(port, '127.0.0.1'), 'listening');
  }

  /** Stops forwarding on the existing connections, without notifying either side. */
  silence(): void {
    for (const { accepted } of this.connections) accepted.unpipe().resume();
  }

  reset(): void {
    for (const { accepted, opened } of this.connections) {
      if (!accepted.destroyed) accepted.resetAndDestroy();
      opened.destroy();
    }
  }

  crash(): void {
    this.server.close();
    this.reset();
  }
}

for (const name of ['udp', 'tcp'] as const) {
  describe(`requests to a peer with ${name}`, () => {
    let clock: VirtualClock;
    let sender: TestTransport;
    let peer: TestTransport;
    let relay: Relay;
    let address: string;
    let rejections: PeerRejection[];

    beforeEach(async () => {
      clock = new VirtualClock();
      sender = await startTransport(network(name, { clock }));
      rejections = [];
      peer = await startTransport(network(name, { clock }, rejections));
      relay = new Relay();
      await relay.start(peer.address);
      address = relay.address;
      assert.equal(await ask('first'), 'first');
    });
    afterEach(async () => {
      await sender.transport.stop();
      await peer.transport.stop();
      relay.crash();
    });

    async function ask(request: string | Buffer, to = address): Promise<string> {
      return String(await sender.transport.request(to, Buffer.from(request)));
    }

    it('share one connection with each other and with messages', async () => {
      const requests = Array.from({ length: 1_000 }, (_, i) => `request ${i}`);
      sender.transport.send(address, Buffer.from('message'));

      assert.deepEqual(await Promise.all(requests.map((each) => ask(each))), requests);
      assert.deepEqual(peer.inbox.messages, name === 'tcp' ? ['message'] : []);
      assert.equal(relay.connections.length, 1);
    });

    it('keep their connection when one is declined, and while none is pending', async () => {
      peer.inbox.respond = (request) => (String(request) === 'bad' ? undefined : request);
      const declined = assert.rejects(ask('bad'), isPeerError(false));
      assert.equal(await ask('good'), 'good');
      await declined;

      clock.advance(30_000);
      assert.equal(await ask('later'), 'later');
      assert.equal(relay.connections.length, 1);
    });

    it('are refused after a crash that resets the connection, without any wait', async () => {
      relay.silence();
      const pending = ask('pending');
      relay.crash();

      await assert.rejects(pending, isPeerError(true));
      await assert.rejects(ask('next'), isPeerError(true));
    });

    it('reach a peer that has just started, during a failing attempt to connect', async (t) => {
      const port = await freePort();
      const lateAddress = `127.0.0.1:${port}`;
      const lateRelay = new Relay();
      t.after(() => lateRelay.crash());

      // The port opens after it has refused the attempt, but before the sender learns of that.
      const younger = Promise.withResolvers<string>();
      beforeNextSocketError(() => {
        lateRelay.start(peer.address, port).catch(younger.reject);
        younger.resolve(ask('younger', lateAddress));
      });

      const older = assert.rejects(ask('older', lateAddress), isPeerError(true));
      const [response] = await Promise.all([younger.promise, older]);
      assert.equal(response, 'younger');
      assert.equal(lateRelay.connections.length, 1);
    });

    it('succeed after a reset if the peer still runs', async () => {
      relay.reset();

      assert.equal(await ask('again'), 'again');
      assert.equal(relay.connections.length, 2);
    });

    it('replace a half-open connection when the first of them times out', async () => {
      relay.silence();
      const lost = assert.rejects(ask('lost'), isPeerError(false));
      clock.advance(REQUEST_TIMEOUT_MS - 1);
      const younger = ask('younger');
      clock.advance(1);

      await lost;
      assert.equal(await younger, 'younger');
      assert.equal(relay.connections.length, 2);
    });

    it('overtake large requests and large responses', async () => {
      const large = Buffer.alloc(MAX_REQUEST, 'abcdefg');
      peer.inbox.respond = (request) => (String(request) === 'download' ? large : request);
      const finished: string[] = [];

      const responses = await Promise.all([
        ask(large).finally(() => finished.push('large')),
        ask('download').finally(() => finished.push('large')),
        ask('small').finally(() => finished.push('small')),
      ]);

      assert.deepEqual(finished, ['small', 'large', 'large']);
      assert.ok(responses[0] === String(large) && responses[1] === String(large));
      assert.equal(relay.connections.length, 1);
    });

    for (const [unit, count, bytes] of [
      ['requests', MAX_PENDING_REQUESTS, 1],
      ['bytes', MAX_PENDING_BYTES / MAX_REQUEST, MAX_REQUEST],
    ] as const) {
      it(`are limited in ${unit} if the peer is slow, which affects no other peer`, async () => {
        relay.silence();
        const request = Buffer.alloc(bytes);
        void Promise.allSettled(Array.from({ length: count }, () => ask(request)));

        await assert.rejects(ask('one more'), UnsentRequestError);
        assert.equal(await ask('other', peer.address), 'other');
      });
    }

    it('are not handled while too many responses wait for their sender', async () => {
      const large = Buffer.alloc(MAX_REQUEST);
      let handled = 0;
      peer.inbox.respond = () => {
        handled++;
        return large;
      };
      const requests = Array.from({ length: 40 }, (_, id) =>
        numberedFrame(REQUEST, id, Buffer.of()),
      );

      // This sender never confirms a part.
      const socket = connect(portOf(peer.address), '127.0.0.1').on('error', () => {});
      socket.write(Buffer.concat([PEER_PREFACE, frame(HELLO, peer.inbox.hello()), ...requests]));

      await eventually('each is handled or declined', () => handled + rejections.length === 40);
      socket.destroy();
      assert.equal(handled, MAX_PENDING_BYTES / MAX_REQUEST + 1);
    });
  });
}
