/** The simulated network between peers, which delays and loses messages and can be split. */
import assert from 'node:assert/strict';
import { PeerError, reasonOf } from '../../../src/base/errors.ts';
import type { Random } from '../../../src/base/random.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { PeerTraffic } from '../../../src/base/vocabulary/telemetry.ts';
import { formatAddress } from '../../../src/config/addresses/address.ts';
import type { Address } from '../../../src/config/config.ts';
import type { Channel, Peer, Receiver } from '../../../src/extensions/peers/peer.ts';
import { MAX_MESSAGE } from '../../../src/extensions/peers/transport/tcp-transport.ts';
import { MAX_REQUEST } from '../../../src/extensions/peers/transport/transport.ts';
import { MAX_PACKET } from '../../../src/extensions/peers/transport/udp-transport.ts';
import { envelopeBytes } from '../../../src/extensions/peers/wire/envelope.ts';
import { MAX_CLOCK_GAP_MS } from '../../../src/extensions/peers/wire/replay-guard.ts';
import type { History } from './history.ts';
import type { InstanceClock } from './instance-clock.ts';
import type { PeerMessage } from './peer-connection.ts';
import { PeerConnection, RETRANSMIT_MS } from './peer-connection.ts';
import type { World } from './world.ts';

/** One process on the network. A restarted instance has the same number and address. */
export interface PeerProcess {
  /** Number of the instance. */
  readonly on: number;
  readonly self: Peer;
  readonly clock: InstanceClock;
  /** Called for each message and response of a peer. */
  readonly onReceived: (from: Peer, hasConnected: boolean) => void;
  /** Called when discovery lists other addresses. */
  readonly onDiscovered: (addresses: readonly string[]) => void;
  readonly receivers: Map<PeerTraffic, Receiver>;
}

/** The settings of {@link PeerNetwork}. */
export interface PeerNetworkOptions extends NonNullable<History['peers']> {
  readonly instances: number;
  /** The instances that discovery lists only after {@link PeerNetwork.list}. */
  readonly unlisted: readonly number[];
  /** How messages travel. Requests always use TCP. */
  readonly transport: 'tcp' | 'udp';
}

/** The connections that one process has opened, by the number of the peer. */
type Connections = Map<number, PeerConnection<PeerProcess>>;

/** Returns whether the instance `from` can send datagrams and open connections to `to`. */
type Firewall = (from: number, to: number) => boolean;

interface Datagram {
  readonly to: number;
  readonly message: PeerMessage<PeerProcess>;
}

/** Datagrams arrive at multiples of this time, so that many of them are one event. */
const TICK_MS = 1 / 8;
/** The first bytes of a claim, as leaders write it. */
const CLAIM_START = Buffer.from('["claim"');
/** The first bytes of a message with calls to a leader, or with their answers. */
const CALL_START = Buffer.from('["call"');

/** Returns the address at which peers reach the instance number `on`. */
export function peerAddressOf(on: number): Address {
  return { host: `10.0.${on >> 8}.${on & 255}`, port: 7946 };
}

/**
 * The network between instances. It replaces sockets and signatures, and counts what strategies
 * send. Sizes, queues, pending requests and timeouts have the limits of the shipped transport.
 * Bandwidth is unlimited.
 */
export class PeerNetwork {
  readonly traffic = { messages: 0, bytes: 0 };
  /** Messages sent and received by each instance. */
  readonly messagesOf: number[] = [];
  /** The number of claims that leaders have sent, or have tried to send. */
  claims = 0;
  /** When each instance has read a message with calls or answers. */
  readonly callTimesOf: number[][] = [];
  readonly #world: World;
  readonly #random: Random;
  readonly #options: PeerNetworkOptions;
  readonly #processes: PeerProcess[] = [];
  readonly #connections = new WeakMap<PeerProcess, Connections>();
  readonly #numbers = new Map<string, number>();
  readonly #unlisted: Set<number>;
  readonly #arrivals = new Map<number, Datagram[]>();
  /** Each firewall, and whether it refuses the connections that it blocks. */
  readonly #firewalls = new Map<Firewall, boolean>();
  /** Groups of instances that reach only each other, and not etcd. */
  readonly #islands = new Set<ReadonlySet<number>>();

  constructor(world: World, options: PeerNetworkOptions) {
    this.#world = world;
    this.#options = options;
    this.#unlisted = new Set(options.unlisted);
    this.#random = seededRandom(world.seed + 1);
    for (let on = 0; on < options.instances; on++) {
      this.#numbers.set(formatAddress(peerAddressOf(on)), on);
      this.messagesOf.push(0);
      this.callTimesOf.push([]);
    }
  }

  /** The instances that discovery lists, running or not. */
  get addresses(): readonly string[] {
    const listed = [...this.#numbers].filter(([, on]) => !this.#unlisted.has(on));
    return listed.map(([address]) => address);
  }

  /** Adds instances to the list of discovery. */
  list(instances: readonly number[]): void {
    for (const on of instances) this.#unlisted.delete(on);

    const { addresses } = this;
    for (const process of Object.values(this.#processes)) {
      process.clock.receive(() => process.onDiscovered(addresses));
    }
  }

  /** Replaces an earlier process of the same instance. */
  add(process: PeerProcess): void {
    this.#processes[process.on] = process;
    this.#connections.set(process, new Map());
  }

  /** Disconnects these instances from all others and from etcd. Returns what ends that. */
  isolate(instances: readonly number[]): () => void {
    const island = new Set(instances);
    const removeFirewall = this.#addFirewall((from, to) => island.has(from) === island.has(to));
    this.#islands.add(island);
    return () => {
      removeFirewall();
      this.#islands.delete(island);
    };
  }

  /**
   * Drops the datagrams and connections from `senders` to `receivers`. Connections in the opposite
   * direction work, including their responses. With `rejects`, the blocked connections are
   * refused, as by `iptables -j REJECT`. Returns what ends that.
   */
  blockOneWay(
    senders: readonly number[],
    receivers: readonly number[],
    rejects = false,
  ): () => void {
    return this.#addFirewall(
      (from, to) => !(senders.includes(from) && receivers.includes(to)),
      rejects,
    );
  }

  reachesEtcd(on: number): boolean {
    return !this.#islands.values().some((island) => island.has(on));
  }

  channel(from: PeerProcess, subject: PeerTraffic): Channel {
    const overhead = envelopeBytes(from.self);
    const maxPayload = (this.#options.transport === 'tcp' ? MAX_MESSAGE : MAX_PACKET) - overhead;
    return {
      maxPayload,
      maxRequest: MAX_REQUEST - overhead,
      receive: (receiver) => from.receivers.set(subject, receiver),
      send: (address, payload) => {
        if (payload.length > maxPayload) {
          throw new RangeError(`a message of ${payload.length} bytes is too large`);
        }
        if (!from.clock.isDead) this.#send(from, address, subject, payload);
      },
      request: (address, payload) => this.#request(from, address, subject, payload),
    };
  }

  #addFirewall(firewall: Firewall, rejects = false): () => void {
    this.#firewalls.set(firewall, rejects);
    return () => void this.#firewalls.delete(firewall);
  }

  #connects(from: number, to: number): boolean {
    for (const lets of this.#firewalls.keys()) if (!lets(from, to)) return false;
    return true;
  }

  #isLost(): boolean {
    return this.#random.next() < this.#options.loss;
  }

  #send(from: PeerProcess, address: string, subject: PeerTraffic, payload: Uint8Array): void {
    const to = this.#numbers.get(address);
    const bytes = payload.length + envelopeBytes(from.self);
    const isTcp = this.#options.transport === 'tcp';
    this.#countSent(from.on, subject, bytes);
    if (to === undefined) return;
    if (!isTcp && (!this.#connects(from.on, to) || this.#isLost())) return;
    if (this.#isCounted(subject)) this.#countAt(to);

    const sentAt = this.#world.clock.monotonic();
    const arrive = (target: PeerProcess): void => {
      if (this.#isTooOld(sentAt)) return;
      if (CALL_START.equals(payload.subarray(0, CALL_START.length))) {
        this.callTimesOf[to]?.push(this.#world.clock.monotonic());
      }
      target.onReceived(from.self, true);
      this.#guard(() => target.receivers.get(subject)?.message(from.self, payload));
    };
    const message = { bytes, sentAt, arrive };
    if (isTcp) this.#connection(from, to).send(message);
    else this.#sendDatagram({ to, message });
  }

  #sendDatagram(datagram: Datagram): void {
    const { clock } = this.#world;
    const now = clock.monotonic();
    const tick = Math.ceil((now + this.#world.delay()) / TICK_MS);
    const known = this.#arrivals.get(tick);
    if (known !== undefined) {
      known.push(datagram);
      return;
    }

    const arrivals = [datagram];
    this.#arrivals.set(tick, arrivals);
    clock.after(tick * TICK_MS - now, () => {
      this.#arrivals.delete(tick);
      for (const { to, message } of arrivals) {
        const target = this.#processes[to];
        target?.clock.receive(() => message.arrive(target));
      }
    });
  }

  async #request(
    from: PeerProcess,
    address: string,
    subject: PeerTraffic,
    payload: Uint8Array,
  ): Promise<Uint8Array> {
    const to = this.#numbers.get(address);
    const overhead = envelopeBytes(from.self);
    this.#countSent(from.on, subject, payload.length + overhead);
    if (CLAIM_START.equals(payload.subarray(0, CLAIM_START.length))) this.claims += 1;
    if (to === undefined) throw new PeerError(`no machine has the address ${address}`, false);

    const sentAt = this.#world.clock.monotonic();
    const fits = ({ length }: Uint8Array): boolean => length + overhead <= MAX_REQUEST;
    const respond = (target: PeerProcess): Uint8Array | undefined => {
      if (!fits(payload) || this.#isTooOld(sentAt)) return undefined;
      target.onReceived(from.self, true);
      const response = this.#guard(() =>
        target.receivers.get(subject)?.request(from.self, payload),
      );
      if (response === undefined || !fits(response)) return undefined;

      this.#countSent(target.on, subject, response.length + overhead);
      return response;
    };

    const connection = this.#connection(from, to);
    const [response, target] = await connection.request(payload.length + overhead, respond);
    from.onReceived(target.self, false);
    return response;
  }

  #connectionsOf(process: PeerProcess): Connections {
    const connections = this.#connections.get(process);
    assert(connections !== undefined, 'the process was added to the network');
    return connections;
  }

  #connection(from: PeerProcess, to: number): PeerConnection<PeerProcess> {
    const connections = this.#connectionsOf(from);
    const known = connections.get(to);
    if (known !== undefined) return known;

    const connection = new PeerConnection<PeerProcess>({
      address: formatAddress(peerAddressOf(to)),
      clock: this.#world.clock,
      senderClock: from.clock,
      random: this.#random,
      delay: () => this.#delayOverTcp(),
      isPassable: () => this.#connects(from.on, to),
      isRejected: () =>
        this.#firewalls.entries().some(([lets, rejects]) => rejects && !lets(from.on, to)),
      listener: () => {
        const process = this.#processes[to];
        return process?.clock.isDead === false ? process : undefined;
      },
      onAccepted: (listener) => {
        listener.onReceived(from.self, true);
        this.#connectionsOf(listener).get(from.on)?.retry();
      },
    });
    connections.set(to, connection);
    return connection;
  }

  #delayOverTcp(): number {
    let delay = this.#world.delay();
    while (this.#isLost()) delay += RETRANSMIT_MS;
    return delay;
  }

  /** Whether the receiver would take a message for a replay, because it has waited too long. */
  #isTooOld(sentAt: number): boolean {
    return this.#world.clock.monotonic() - sentAt > MAX_CLOCK_GAP_MS;
  }

  /** Like the shipped messenger, which rejects messages that it cannot read. */
  #guard<T>(receive: () => T): T | undefined {
    try {
      return receive();
    } catch (error) {
      this.#world.problems.add(`rejected message: ${reasonOf(error)}`);
      return undefined;
    }
  }

  #isCounted(subject: PeerTraffic): boolean {
    const { counted } = this.#options;
    if (counted === undefined || subject === 'membership') return false;

    const now = this.#world.clock.monotonic();
    return now >= counted[0] && now < counted[1];
  }

  #countSent(on: number, subject: PeerTraffic, bytes: number): void {
    if (!this.#isCounted(subject)) return;
    this.traffic.messages += 1;
    this.traffic.bytes += bytes;
    this.#countAt(on);
  }

  #countAt(on: number): void {
    this.messagesOf[on] = (this.messagesOf[on] ?? 0) + 1;
  }
}
