/** The process of a simulated Redis node. Its keys and commands are in redis-data.ts. */

import type { Clock } from '../../../src/base/clock.ts';
import { RedisData } from './redis-data.ts';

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
  #waiting: (() => void)[] = [];
  /** Called after a crash, for each connection. */
  readonly onCrash = new Set<() => void>();

  constructor(clock: Clock, name: string) {
    this.name = name;
    this.#clock = clock;
    this.data = new RedisData(() => this.now);
  }

  /** The time by its clock, in Unix milliseconds. */
  get now(): number {
    return this.#clock.now() + this.skewMs;
  }

  /** Handles a packet now, or as soon as the node continues. */
  receive(handle: () => void): void {
    if (this.#isHung) this.#waiting.push(handle);
    else if (this.isUp) handle();
  }

  crash(): void {
    this.isUp = false;
    this.life += 1;
    this.#waiting = [];
    for (const closed of this.onCrash) closed();
  }
  start(): void {
    this.isUp = true;
  }
  hang(): void {
    this.#isHung = true;
  }
  resume(): void {
    this.#isHung = false;
    for (const handle of this.#waiting.splice(0)) this.receive(handle);
  }

  /** Continues as the replica of this node. Packets for the former primary are never handled. */
  promoteReplica(): void {
    this.life += 1;
    this.name = `${this.name}-replica`;
    this.isUp = true;
    this.#isHung = false;
    this.#waiting = [];
  }
}
