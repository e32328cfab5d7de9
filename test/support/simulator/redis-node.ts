/** The process of a simulated Redis node. Its keys and commands are in redis-data.ts. */

import type { Clock, Timer } from '../../../src/base/clock.ts';
import { RedisData } from './redis-data.ts';

/** What has arrived at a node, and the CPU time that the node needs for it. */
interface Packet {
  readonly handle: () => void;
  readonly serviceMs: number;
}

/** A simulated Redis node, which can crash, hang, be replaced, and have a wrong clock. */
export class RedisNode {
  /** Changes when a replica takes over, because a replica has its own address. */
  name: string;
  readonly data: RedisData;
  readonly #clock: Clock;
  /** Its clock minus true time. */
  skewMs = 0;
  /** Increases with each crash. Connections from before a crash are closed. */
  life = 0;
  isUp = true;
  #isHung = false;
  #waiting: Packet[] = [];
  /** Ends the service time of the packet on which the node works. */
  #service: Timer | undefined;
  /** Called after a crash, for each connection. */
  readonly onCrash = new Set<() => void>();

  constructor(clock: Clock, name: string, { hasAof = false } = {}) {
    this.name = name;
    this.#clock = clock;
    this.data = new RedisData(() => this.now, { hasAof });
  }

  /** The time by its clock, in Unix milliseconds. */
  get now(): number {
    return this.#clock.now() + this.skewMs;
  }

  /** Handles a packet after all earlier packets, and after its own service time. */
  receive(handle: () => void, serviceMs = 0): void {
    this.#waiting.push({ handle, serviceMs });
    this.#serve();
  }

  /** Lets the packet that is being handled take more time, after which `handle` follows. */
  continueFor(serviceMs: number, handle: () => void): void {
    if (serviceMs === 0) handle();
    else this.#waiting.unshift({ handle, serviceMs });
  }

  #serve(): void {
    while (!this.#isHung && this.#service === undefined) {
      const packet = this.#waiting.shift();
      if (packet === undefined) return;
      if (!this.isUp) continue;

      if (packet.serviceMs === 0) packet.handle();
      else this.#service = this.#clock.after(packet.serviceMs, () => this.#finish(packet));
    }
  }

  #finish({ handle }: Packet): void {
    this.#service = undefined;
    handle();
    this.#serve();
  }

  #dropPackets(): void {
    this.#waiting = [];
    this.#service?.cancel();
    this.#service = undefined;
  }

  crash(): void {
    this.isUp = false;
    this.life += 1;
    this.#dropPackets();
    for (const closed of this.onCrash) closed();
  }
  /** Starts the server again after a crash. */
  restart(): void {
    this.data.restart();
    this.isUp = true;
  }
  /** Continues after a crash as a replica that gets the address of this node. */
  failOver(): void {
    this.data.failOver();
    this.isUp = true;
  }
  hang(): void {
    this.#isHung = true;
  }
  resume(): void {
    this.#isHung = false;
    this.#serve();
  }

  /** Continues as the replica of this node. Packets for the former primary are never handled. */
  promoteReplica(): void {
    this.life += 1;
    this.name = `${this.name}-replica`;
    this.#isHung = false;
    this.#dropPackets();
    this.failOver();
  }
}
