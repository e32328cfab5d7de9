import { PeerError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { Swim } from '../../../src/extensions/peers/membership/swim.ts';
import {
  readMessage,
  startMessage,
  startRequest,
  writeUpdate,
} from '../../../src/extensions/peers/membership/swim-messages.ts';
import type { Channel, Receiver } from '../../../src/extensions/peers/peer.ts';
import { errorLogOf } from '../stand-ins/error-log.ts';
import { addressOf } from './virtual-fleet.ts';

export const MAX_PAYLOAD = 1_300;
export const MAX_EXCHANGE = 100_000;
export const TICK = 200;
const self = { address: '10.255.0.1:7946', incarnation: 1_000 };

/** An instance that knows `count` peers, all of which respond to every ping immediately. */
export function among(count: number) {
  const clock = new VirtualClock();
  let receiver: Receiver | undefined;
  const pings = new Map<string, number>();
  const sizes: number[] = [];
  const channel: Channel = {
    maxPayload: MAX_PAYLOAD,
    maxRequest: MAX_EXCHANGE,
    send: (to, payload) => {
      sizes.push(payload.length);
      const message = readMessage(payload);
      if (message.kind !== 'ping') return;
      pings.set(to, (pings.get(to) ?? 0) + 1);
      const ack = startMessage({ kind: 'ack', sequence: message.sequence }, MAX_PAYLOAD).view();
      clock.after(1, () => receiver?.message({ address: to, incarnation: 1 }, ack));
    },
    request: () => Promise.reject(new PeerError('no response', false)),
    receive: (given) => {
      receiver = given;
    },
  };
  const random = seededRandom(count);
  const telemetry = { peerMessageRejected: () => {} };
  const swim = new Swim({
    self,
    channel,
    clock,
    random,
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
    telemetry,
  });
  const addresses = Array.from({ length: count }, (_, i) => addressOf(i));
  const request = startRequest('state', 1_000_000);
  for (const address of addresses) {
    writeUpdate(request, { address, incarnation: 1, refutation: 0, state: 'alive', ageMs: 0 });
  }
  const response =
    receiver?.request({ address: addressOf(0), incarnation: 1 }, request.view()) ??
    new Uint8Array();
  swim.start();
  return { clock, swim, pings, sizes, addresses, response, receiver };
}
