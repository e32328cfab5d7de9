/** The simulated registry in which peers find each other. */
import type {
  Registrations,
  RegistryStore,
} from '../../../src/extensions/peers/discovery/registry-discovery.ts';
import type { InstanceClock } from './instance-clock.ts';
import type { World } from './world.ts';

/** Keeps the addresses of instances for a limited time, like etcd. */
export class PeerRegistry {
  readonly #world: World;
  /** The end of each registration. */
  readonly #ends = new Map<string, number>();
  #isHung = false;

  constructor(world: World) {
    this.#world = world;
  }

  /**
   * The registry as one process uses it.
   * @param isReachable whether it is connected with etcd
   */
  connect(clock: InstanceClock, isReachable: () => boolean): RegistryStore {
    const call = <T>(work: () => T): Promise<T> =>
      new Promise((resolve) => {
        const travel = (arrive: () => void): void => {
          this.#world.clock.after(this.#world.delay(), () => {
            if (!this.#isHung && isReachable()) arrive();
          });
        };
        travel(() => {
          const result = work();
          travel(() => clock.receive(() => resolve(result)));
        });
      });
    return {
      beat: (address, ttlMs) => call(() => this.#register(address, ttlMs)),
      leave: (address) => call(() => void this.#ends.delete(address)),
    };
  }

  /** Until it resumes, no registration ends. Then, all begin again. */
  hang(): void {
    this.#isHung = true;
  }
  resume(ttlMs = 5_000): void {
    this.#isHung = false;
    for (const address of this.#ends.keys())
      this.#ends.set(address, this.#world.clock.monotonic() + ttlMs);
  }

  #register(address: string, ttlMs: number): Registrations {
    const now = this.#world.clock.monotonic();
    for (const [each, end] of this.#ends) if (end <= now) this.#ends.delete(each);
    const joined = !this.#ends.has(address);
    this.#ends.set(address, now + ttlMs);
    return { addresses: [...this.#ends.keys()], joined };
  }
}
