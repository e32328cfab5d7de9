import { networkInterfaces } from 'node:os';
import { systemClock } from '../../../src/base/clock.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { PeerRejection } from '../../../src/base/vocabulary/telemetry.ts';
import type { TransportOptions } from '../../../src/extensions/peers/transport/tcp-transport.ts';
import { TcpTransport } from '../../../src/extensions/peers/transport/tcp-transport.ts';
import type { Transport } from '../../../src/extensions/peers/transport/transport.ts';
import { UdpTransport } from '../../../src/extensions/peers/transport/udp-transport.ts';
import type { TransportNetwork } from '../conformance/transport.ts';
import { freePort } from '../machine/free-port.ts';

/** False in many containers. */
export const HAS_IPV6 = Object.values(networkInterfaces()).some((each) =>
  each?.some(({ address }) => address === '::1'),
);

export type TransportName = 'udp' | 'tcp';

export function makeTransport(
  name: TransportName,
  options: Omit<TransportOptions, 'telemetry' | 'random'>,
  rejections: PeerRejection[] = [],
): Transport {
  const telemetry = {
    peerMessageRejected: (reason: PeerRejection): void => void rejections.push(reason),
  };
  return name === 'udp'
    ? new UdpTransport({ ...options, telemetry, random: seededRandom(1) })
    : new TcpTransport({ ...options, telemetry, random: seededRandom(1) });
}

/**
 * Instances on one IP address, each with its own port. `rejections` collects why their messages
 * were rejected.
 */
export function network(
  name: TransportName,
  options: Partial<TransportOptions> = {},
  rejections: PeerRejection[] = [],
  ip = '127.0.0.1',
): TransportNetwork {
  const text = ip.includes(':') ? `[${ip}]` : ip;
  return {
    create: async (address) => {
      // A test may restart an instance on its port, or expect that the port stays closed.
      const port = address === undefined ? await freePort() : Number(/\d+$/.exec(address)?.[0]);
      const transport = makeTransport(
        name,
        { listen: { host: ip, port }, clock: systemClock, ...options },
        rejections,
      );
      return { transport, address: () => `${text}:${port}` };
    },
  };
}
