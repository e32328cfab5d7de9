import { systemClock } from '../../../src/base/clock.ts';
import type { VirtualClock } from '../../../src/base/virtual-clock.ts';
import type { PeerRejection, PeerTraffic } from '../../../src/base/vocabulary/telemetry.ts';
import type { Channel, Peer } from '../../../src/extensions/peers/peer.ts';
import type { Transport } from '../../../src/extensions/peers/transport/transport.ts';
import { Messenger } from '../../../src/extensions/peers/wire/messenger.ts';
import { errorLogOf } from '../stand-ins/error-log.ts';
import type { TransportName } from './networks.ts';
import { network } from './networks.ts';

export const SECRET = 'a secret that is only used in tests';

interface Seen {
  readonly from: Peer;
  readonly text: string;
}

/** An instance with real sockets, stopped after the test. */
export interface TestMessenger {
  readonly self: Peer;
  readonly transport: Transport;
  readonly rejected: PeerRejection[];
  readonly counted: (readonly [PeerTraffic, 'sent' | 'received', number])[];
  readonly senders: Peer[];
  readonly warnings: string[];
  /** All sent messages, as encoded. */
  readonly sent: { readonly to: string; readonly bytes: Uint8Array }[];
  readonly messenger: Messenger;
  channel(traffic: PeerTraffic): Channel & { readonly seen: Seen[] };
}

interface InstanceOptions {
  readonly secret?: string;
  readonly clock?: VirtualClock;
  readonly address?: string;
  readonly incarnation?: number;
  /** The version of the envelope that greetings claim. */
  readonly format?: number;
}

export async function startMessenger(
  name: TransportName,
  options: InstanceOptions = {},
): Promise<TestMessenger> {
  const instance = await network(name).create();
  await instance.transport.start();
  running.push(instance.transport);
  const self = {
    address: options.address ?? instance.address(),
    incarnation: options.incarnation ?? systemClock.now(),
  };
  const [rejected, counted, senders, warnings, sent]: [
    PeerRejection[],
    TestMessenger['counted'],
    Peer[],
    string[],
    TestMessenger['sent'],
  ] = [[], [], [], [], []];
  const send = instance.transport.send.bind(instance.transport);
  instance.transport.send = (to, bytes) => {
    sent.push({ to, bytes });
    send(to, bytes);
  };
  const { format } = options;
  if (format !== undefined) {
    const receive = instance.transport.receive.bind(instance.transport);
    instance.transport.receive = (handler) =>
      receive({ ...handler, hello: () => handler.hello().with(0, 0xe0 + format) });
  }
  const note = (_fields: object, message: string): void => void warnings.push(message);
  const logger = { debug: note, info: note, warn: note, error: note };
  const messenger = new Messenger({
    self,
    secrets: [options.secret ?? SECRET],
    transport: instance.transport,
    clock: options.clock ?? systemClock,
    telemetry: {
      peerMessage: (...event) => void counted.push(event),
      peerMessageRejected: (reason) => void rejected.push(reason),
    },
    logger,
    errors: errorLogOf(logger),
  });
  messenger.onReceived((from) => senders.push(from));
  const channel = (traffic: PeerTraffic): Channel & { readonly seen: Seen[] } => {
    const seen: Seen[] = [];
    const made = messenger.channel(traffic);
    made.receive({
      message: (from, payload) => void seen.push({ from, text: Buffer.from(payload).toString() }),
      request: (from, payload) =>
        Buffer.from(`${traffic} to ${from.address}: ${Buffer.from(payload)}`),
    });
    return Object.assign(made, { seen });
  };
  return {
    self,
    transport: instance.transport,
    rejected,
    counted,
    senders,
    warnings,
    sent,
    messenger,
    channel,
  };
}

const running: Transport[] = [];

/** Stops the instances that a test has started. Pass it to `afterEach`. */
export async function stopInstances(): Promise<void> {
  for (const transport of running.splice(0)) await transport.stop();
}
