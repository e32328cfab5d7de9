import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { describe, it } from 'node:test';
import { systemClock } from '../../../../src/base/clock.ts';
import { SluiceError } from '../../../../src/base/errors.ts';
import type { PeerRejection } from '../../../../src/base/vocabulary/telemetry.ts';
import {
  deliver,
  startTransport,
  transportConformance,
} from '../../../support/conformance/transport.ts';
import { freePort } from '../../../support/machine/free-port.ts';
import { HAS_IPV6, makeTransport, network } from '../../../support/peers/networks.ts';
import { eventually } from '../../../support/time/eventually.ts';

transportConformance('udp', async () => network('udp'));
if (HAS_IPV6) transportConformance('udp over IPv6', async () => network('udp', {}, [], '::1'));

describe('udp', () => {
  it('sends packets that fit an MTU of 1,280, and rejects larger ones', async () => {
    const rejections: PeerRejection[] = [];
    const instance = await startTransport(network('udp', {}, rejections));
    assert.equal(instance.transport.maxMessage, 1_232);
    const socket = createSocket('udp4');
    const [port, ip] = [Number(/\d+$/.exec(instance.address)?.[0]), '127.0.0.1'];
    await eventually('both messages arrive', () => {
      socket.send(Buffer.alloc(1_233), port, ip);
      socket.send(Buffer.alloc(1_232), port, ip);
      return rejections.includes('too_large') && instance.inbox.messages.length > 0;
    });
    assert.ok(instance.inbox.messages.every((text) => text.length === 1_232));
    socket.close();
    await instance.transport.stop();
  });

  it('resolves host names, and reaches IPv4 addresses from a dual-stack socket', {
    skip: !HAS_IPV6 && 'needs IPv6',
  }, async () => {
    const plain = await startTransport(network('udp'));
    const both = makeTransport('udp', { listen: { host: '::', port: 0 }, clock: systemClock });
    const port = await both.start();
    both.receive(plain.inbox);
    for (const name of [plain.address, plain.address.replace('127.0.0.1', 'localhost')]) {
      for (const transport of [plain.transport, both]) {
        await deliver(
          { ...plain, transport },
          plain,
          `to ${name} from ${transport === both ? 'both' : 'plain'}`,
        );
        assert.equal(String(await transport.request(name, Buffer.from('?'))), '?');
      }
    }
    await deliver(plain, plain, `to port ${port}`);
    await deliver(
      { ...plain, transport: both },
      { ...plain, address: `[::1]:${port}` },
      'over IPv6',
    );
    await deliver(plain, { ...plain, address: `127.0.0.1:${port}` }, 'to the mapped address');
    await both.stop();
    await plain.transport.stop();
  });
});

describe('a transport that cannot listen', () => {
  const cannot = (pattern: RegExp) => (error: unknown) => {
    assert.ok(error instanceof SluiceError && error.code === 'SLUICE_LISTEN', String(error));
    assert.match(error.message, pattern);
    assert.doesNotMatch(error.message, /\n/);
    return true;
  };
  for (const name of ['udp', 'tcp'] as const) {
    const start = (host: string, port: number): Promise<number> =>
      makeTransport(name, { listen: { host, port }, clock: systemClock }).start();

    it(`${name}: reports the reason in one line`, async () => {
      const instance = await startTransport(network(name));
      const port = Number(/\d+$/.exec(instance.address)?.[0]);
      await assert.rejects(
        start('127.0.0.1', port),
        cannot(/^cannot listen on 127\.0\.0\.1:\d+: address in use \(.*peers\.listen.*\)$/),
      );
      await assert.rejects(
        start('192.0.2.1', port),
        cannot(/192\.0\.2\.1:\d+: not an address of this machine/),
      );
      await assert.rejects(
        // A name with an empty label fails without a query to a name server.
        start('no-such-host..invalid', 7_946),
        cannot(/no-such-host\.\.invalid:7946: .*/),
      );
      await instance.transport.stop();
    });
  }

  it('udp: closes its TCP port if the UDP port is in use', async () => {
    const taken = createSocket('udp4');
    const port = await freePort();
    taken.bind(port, '127.0.0.1');
    await once(taken, 'listening');
    const listen = { host: '127.0.0.1', port };
    await assert.rejects(
      makeTransport('udp', { listen, clock: systemClock }).start(),
      cannot(/address in use/),
    );
    const server = createServer().listen(port, '127.0.0.1');
    await once(server, 'listening');
    server.close();
    taken.close();
  });
});
