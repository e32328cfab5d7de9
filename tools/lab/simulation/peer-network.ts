/** The simulated network between peers, which delays and loses messages and can be split. */
import type { Channel, Peer, Receiver } from '../../../src/cluster/cluster.ts';
import { envelopeBytes } from '../../../src/cluster/wire/envelope.ts';
import { formatAddress } from '../../../src/config/addresses.ts';
import type { Address } from '../../../src/config/config.ts';
import { PeerError, reasonOf } from '../../../src/core/errors.ts';
import type { Random } from '../../../src/core/random.ts';
import { seededRandom } from '../../../src/core/random.ts';
import type { PeerTraffic } from '../../../src/core/telemetry.ts';
import type { History } from './history.ts';
import type { InstanceClock } from './instance-clock.ts';
import type { World } from './world.ts';

/** One process on the network. A restarted instance has the same number and address. */
export interface PeerProcess {
  /** Number of the instance. */
  readonly on: number;
  readonly self: Peer;
  readonly clock: InstanceClock;
  /** Called for each message and response of a peer. */
  readonly onReceived: (from: Peer, hasConnected: boolean) => void;
  readonly receivers: Map<PeerTraffic, Receiver>;
}
interface Datagram {
  readonly from: PeerProcess;
  readonly to: number;
  readonly subject: PeerTraffic;
  readonly payload: Uint8Array;
}

const MAX_PACKET = 1_400;
/** Over TCP, which strategies with leaders require. */
const MAX_MESSAGE = 65_536;
/**
 * Over TCP, a sender keeps messages for this long while it is not connected, and tries to connect
 * this often.
 */
const QUEUE_MS = 5_000;
const RECONNECT_MS = 500;
const MAX_REQUEST = 4 << 20;
const REQUEST_TIMEOUT_MS = 1_000;
/** TCP sends a lost packet again after this time. */
const RETRANSMIT_MS = 200;
/** Datagrams arrive at multiples of this time, so that many of them are one event. */
const TICK_MS = 1 / 8;

/** Returns the address at which peers reach the instance number `on`. */
export function peerAddressOf(on: number): Address {
  return { host: `10.0.${on >> 8}.${on & 255}`, port: 7946 };
}

/**
 * The network between instances. It replaces sockets and signatures, and counts what strategies
 * send.
 */
export class PeerNetwork {
  readonly traffic = { messages: 0, bytes: 0 };
  /** Messages sent and received by each instance. */
  readonly messagesOf: number[] = [];
  readonly #world: World;
  readonly #random: Random;
  readonly #loss: number;
  readonly #counted: readonly [from: number, until: number];
  readonly #processes: PeerProcess[] = [];
  readonly #numbers = new Map<string, number>();
  readonly #arrivals = new Map<number, Datagram[]>();
  /** The last arrival by sender and receiver, because TCP keeps the order. */
  readonly #lastArrivals = new Map<string, number>();
  /** Instances that reach only each other. */
  #apart: ReadonlySet<number> = new Set();

  constructor(
    world: World,
    instances: number,
    { loss, counted = [0, 0] }: NonNullable<History['peers']>,
  ) {
    this.#world = world;
    this.#loss = loss;
    this.#counted = counted;
    this.#random = seededRandom(world.seed + 1);
    for (let on = 0; on < instances; on++) {
      this.#numbers.set(formatAddress(peerAddressOf(on)), on);
      this.messagesOf.push(0);
    }
  }

  /** All instances, running or not. */
  get addresses(): readonly string[] {
    return [...this.#numbers.keys()];
  }

  /** Replaces an earlier process of the same instance. */
  add(process: PeerProcess): void {
    this.#processes[process.on] = process;
  }

  /** Disconnects these instances from all others, until the next call. */
  setApart(instances: readonly number[]): void {
    this.#apart = new Set(instances);
  }
  isApart(on: number): boolean {
    return this.#apart.has(on);
  }

  channel(from: PeerProcess, subject: PeerTraffic): Channel {
    const overhead = envelopeBytes(from.self);
    const isTcp = subject === 'leader' || subject === 'random-leaders';
    const isCounted = (): boolean => subject !== 'membership' && this.#isCounting;
    const count = (on: number, bytes: number): void => {
      if (!isCounted()) return;
      this.traffic.messages += 1;
      this.traffic.bytes += bytes + overhead;
      this.messagesOf[on] = (this.messagesOf[on] ?? 0) + 1;
    };
    return {
      maxPayload: (isTcp ? MAX_MESSAGE : MAX_PACKET) - overhead,
      maxRequest: MAX_REQUEST,
      receive: (receiver) => from.receivers.set(subject, receiver),
      send: (address, payload) => {
        const to = this.#numbers.get(address);
        if (from.clock.isDead) return;
        count(from.on, payload.length);
        if (to === undefined) return;
        const message = { from, to, subject, payload };
        if (!isTcp && (!this.#connects(from.on, to) || this.#random.next() < this.#loss)) return;
        if (isCounted()) this.messagesOf[to] = (this.messagesOf[to] ?? 0) + 1;
        if (isTcp) this.#stream(message);
        else this.#deliver(message);
      },
      request: (address, payload) => {
        count(from.on, payload.length);
        return this.#request(from, this.#numbers.get(address), (process) => {
          const response = this.#guard(() =>
            process.receivers.get(subject)?.request(from.self, payload),
          );
          if (response !== undefined) count(process.on, response.length);
          return response;
        });
      },
    };
  }

  get #isCounting(): boolean {
    const now = this.#world.clock.monotonic();
    return now >= this.#counted[0] && now < this.#counted[1];
  }

  #connects(a: number, b: number): boolean {
    return this.#apart.has(a) === this.#apart.has(b);
  }

  /** Sends a message over TCP. */
  #stream(message: Datagram): void {
    const { clock } = this.#world;
    const { from, to } = message;
    const link = `${from.on} ${to}`;
    const until = clock.monotonic() + QUEUE_MS;
    const send = (): void => {
      let at = clock.monotonic() + this.#world.delay();
      while (this.#random.next() < this.#loss) at += RETRANSMIT_MS;
      at = Math.max(at, this.#lastArrivals.get(link) ?? 0);
      this.#lastArrivals.set(link, at);
      clock.after(at - clock.monotonic(), () => {
        if (this.#connects(from.on, to) && this.#processes[to]?.clock.isDead === false)
          this.#arrive(message);
        else if (clock.monotonic() < until && !from.clock.isDead) clock.after(RECONNECT_MS, send);
      });
    };
    send();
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

  #deliver(datagram: Datagram): void {
    const { clock } = this.#world;
    const now = clock.monotonic();
    const tick = Math.ceil((now + this.#world.delay()) / TICK_MS);
    const arrivals = this.#arrivals.get(tick);
    if (arrivals !== undefined) {
      arrivals.push(datagram);
      return;
    }
    this.#arrivals.set(tick, [datagram]);
    clock.after(tick * TICK_MS - now, () => {
      const all = this.#arrivals.get(tick) ?? [];
      this.#arrivals.delete(tick);
      for (const each of all) this.#arrive(each);
    });
  }

  #arrive({ from, to, subject, payload }: Datagram): void {
    const process = this.#processes[to];
    if (process === undefined || process.clock.isDead) return;
    const receive = (): void => {
      process.onReceived(from.self, true);
      this.#guard(() => process.receivers.get(subject)?.message(from.self, payload));
    };
    if (process.clock.isPaused) process.clock.receive(receive);
    else receive();
  }

  /**
   * One round trip for the connection, and one for the request. A machine without a process refuses
   * connections.
   */
  #request(
    from: PeerProcess,
    to: number | undefined,
    respond: (process: PeerProcess) => Uint8Array | undefined,
  ): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      const fail = (reason: string, isRefused: boolean): void =>
        reject(new PeerError(reason, isRefused));
      from.clock.after(REQUEST_TIMEOUT_MS, () => fail('no response', false));
      if (to === undefined) return;
      const back = (arrive: () => void): void =>
        this.#travel(from.on, to, () => from.clock.receive(arrive));
      this.#travel(from.on, to, () => {
        const process = this.#processes[to];
        if (process === undefined || process.clock.isDead)
          return back(() => fail('connection refused', true));
        back(() =>
          this.#travel(from.on, to, () =>
            process.clock.receive(() => {
              const response = respond(process);
              if (response === undefined) return;
              back(() => {
                from.onReceived(process.self, false);
                resolve(response);
              });
            }),
          ),
        );
      });
    });
  }

  /**
   * The way of a packet over TCP, which is slower if it is lost, and never ends without a
   * connection.
   */
  #travel(a: number, b: number, arrive: () => void): void {
    let delay = this.#world.delay();
    while (this.#random.next() < this.#loss) delay += RETRANSMIT_MS;
    this.#world.clock.after(delay, () => {
      if (this.#connects(a, b)) arrive();
    });
  }
}
