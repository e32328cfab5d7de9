/**
 * The tests that every transport must pass. Call {@link transportConformance} with a function that
 * creates a network. The network may lose some messages, so each is sent until it arrives.
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { PeerError } from '../../../src/base/errors.ts';
import type {
  Transport,
  TransportHandler,
} from '../../../src/extensions/peers/transport/transport.ts';
import { eventually } from '../time/eventually.ts';

export interface TransportNetwork {
  /**
   * Creates an instance without starting it.
   * @param address of a stopped instance to replace
   */
  create(address?: string): Promise<{ readonly transport: Transport; address(): string }>;
  close?(): Promise<void>;
}

/** Received messages, with one character per byte. */
class Inbox implements TransportHandler {
  readonly messages: string[] = [];
  respond: (request: Uint8Array) => Uint8Array | undefined = (request) => request;
  hello(): Uint8Array {
    return Buffer.from('valid hello');
  }
  /** The address in all valid greetings. */
  peer = '127.0.0.1:1';
  admit(hello: Uint8Array): ReturnType<TransportHandler['admit']> {
    return String(hello) === 'valid hello' ? this.peer : { rejected: 'malformed' };
  }
  refused(): void {}
  countForgeries(): number {
    return 0;
  }
  message(bytes: Uint8Array): void {
    this.messages.push(Buffer.from(bytes).toString('latin1'));
  }
  request(bytes: Uint8Array): Uint8Array | undefined {
    return this.respond(bytes);
  }
}

export interface TestTransport {
  readonly transport: Transport;
  readonly address: string;
  readonly inbox: Inbox;
}

export async function startTransport(
  network: TransportNetwork,
  address?: string,
): Promise<TestTransport> {
  const instance = await network.create(address);
  const inbox = new Inbox();
  instance.transport.receive(inbox);
  await instance.transport.start();
  return { transport: instance.transport, address: instance.address(), inbox };
}

/** Sends `text` until it arrives. */
export async function deliver(from: TestTransport, to: TestTransport, text: string): Promise<void> {
  await eventually(
    `a message of ${text.length} bytes arrives`,
    () => {
      from.transport.send(to.address, Buffer.from(text, 'latin1'));
      return to.inbox.messages.includes(text);
    },
    { every: 20 },
  );
}

export function isPeerError(refused: boolean): (error: unknown) => boolean {
  return (error) => {
    assert.ok(error instanceof PeerError, String(error));
    assert.equal(error.code, 'SLUICE_PEER_UNREACHABLE');
    assert.equal(error.refused, refused, error.message);
    assert.doesNotMatch(error.message, /\n/);
    return true;
  };
}

export function transportConformance(name: string, make: () => Promise<TransportNetwork>): void {
  describe(`${name} conforms to the contract of a transport`, () => {
    let network: TransportNetwork;
    let a: TestTransport;
    let b: TestTransport;
    before(async () => {
      network = await make();
      a = await startTransport(network);
      b = await startTransport(network);
    });
    after(async () => {
      await a.transport.stop();
      await b.transport.stop();
      await network.close?.();
    });

    it('delivers messages of any size, unchanged, in both directions', async () => {
      const { maxMessage } = a.transport;
      for (const size of [1, 2, 255, 256, 1_000, maxMessage - 1, maxMessage]) {
        const text = Array.from({ length: size }, (_, i) =>
          String.fromCharCode((i * 7 + size) & 255),
        ).join('');
        await deliver(a, b, text);
        await deliver(b, a, text);
      }
    });

    it('can send the same buffer to several peers', async () => {
      const others = await Promise.all([
        startTransport(network),
        startTransport(network),
        startTransport(network),
      ]);
      const bytes = Buffer.from('the same for all');
      await eventually('all have received it', () => {
        for (const { address } of others) a.transport.send(address, bytes);
        return others.every(({ inbox }) => inbox.messages.includes('the same for all'));
      });
      assert.equal(String(bytes), 'the same for all');
      for (const { transport } of others) await transport.stop();
    });

    it('drops oversized messages and those to invalid addresses, without an error', async () => {
      const before = b.inbox.messages.length;
      const large = Buffer.alloc(b.transport.maxMessage + 1);
      a.transport.send(b.address, large);
      for (const to of [
        '',
        'nonsense',
        '127.0.0.1:0',
        '127.0.0.1:99999',
        // A name with an empty label fails without a query to a name server.
        'no-such-host..invalid:7',
        '[::1',
        '127.0.0.1:9',
      ]) {
        a.transport.send(to, Buffer.from('x'));
      }
      await deliver(a, b, 'after that');
      assert.equal(
        b.inbox.messages.slice(before).filter((text) => text !== 'after that').length,
        0,
      );
    });

    it('supports requests and responses of any size', async () => {
      const { maxRequest } = a.transport;
      assert.ok(maxRequest >= 4 << 20);
      for (const [requestSize, responseSize] of [
        [0, 0],
        [1, 70_000],
        [70_000, 1],
        [maxRequest, 3],
        [3, maxRequest],
      ] as const) {
        let got = -1;
        b.inbox.respond = (request) => {
          got = request.length;
          return Buffer.alloc(responseSize, 7);
        };
        const response = await a.transport.request(b.address, Buffer.alloc(requestSize, 5));
        assert.equal(got, requestSize);
        assert.ok(Buffer.alloc(responseSize, 7).equals(response));
      }
      b.inbox.respond = (request) => request;
    });

    it('matches responses to concurrent requests', async () => {
      const requests = Array.from({ length: 50 }, (_, i) => Buffer.from(`request ${i}`));
      const responses = await Promise.all(
        requests.map((each) => a.transport.request(b.address, each)),
      );
      assert.deepEqual(responses.map(String), requests.map(String));
    });

    it('rejects a request that is too large, unanswered, or to an invalid address', async () => {
      const large = Buffer.alloc(a.transport.maxRequest + 1);
      await assert.rejects(a.transport.request(b.address, large), isPeerError(false));
      await assert.rejects(a.transport.request('nonsense', Buffer.from('?')), isPeerError(false));
      b.inbox.respond = () => undefined;
      await assert.rejects(a.transport.request(b.address, Buffer.from('?')), isPeerError(false));
      b.inbox.respond = () => large;
      await assert.rejects(a.transport.request(b.address, Buffer.from('?')), isPeerError(false));
      b.inbox.respond = (request) => request;
    });

    it('detects a stopped peer, and reaches it again after a restart', async () => {
      const c = await startTransport(network);
      await deliver(a, c, 'before the restart');
      await c.transport.stop();
      await assert.rejects(a.transport.request(c.address, Buffer.from('?')), isPeerError(true));
      a.transport.send(c.address, Buffer.from('lost'));
      const again = await startTransport(network, c.address);
      assert.equal(again.address, c.address);
      await deliver(a, again, 'after the restart');
      assert.equal(String(await a.transport.request(again.address, Buffer.from('?'))), '?');
      await again.transport.stop();
    });

    it('accepts nothing before a receiver is set', async () => {
      const instance = await network.create();
      await instance.transport.start();
      const to = instance.address();
      a.transport.send(to, Buffer.from('too early'));
      await assert.rejects(a.transport.request(to, Buffer.from('?')), isPeerError(false));
      const inbox = new Inbox();
      instance.transport.receive(inbox);
      await deliver(a, { transport: instance.transport, address: to, inbox }, 'now');
      assert.equal(String(await a.transport.request(to, Buffer.from('?'))), '?');
      await instance.transport.stop();
    });

    it('sends nothing after it has stopped', async () => {
      const c = await startTransport(network);
      await deliver(c, a, 'before stopping');
      const pending = c.transport.request(a.address, Buffer.alloc(4 << 20));
      const failed = assert.rejects(pending, isPeerError(false));
      await c.transport.stop();
      await failed;
      const seen = a.inbox.messages.length;
      c.transport.send(a.address, Buffer.from('too late'));
      await assert.rejects(c.transport.request(a.address, Buffer.from('?')), isPeerError(false));
      await c.transport.stop();
      await deliver(b, a, 'after stopping');
      assert.ok(!a.inbox.messages.slice(seen).includes('too late'));
    });
  });
}
