/** Lets instances find each other through Redis, by `lua/peer_registry.lua`. */
import { StoreError } from '../../core/errors.ts';
import type { ScriptRunner } from './lua-script.ts';
import { loadScript } from './lua-script.ts';
import type { RedisKeys } from './redis-keys.ts';

const UNEXPECTED = new StoreError(
  'SLUICE_STORE_REPLY',
  'redis: unexpected reply from the peer registry',
);

/** Stores the addresses of live peers in Redis, for `peers.discovery.registry: redis`. */
export class PeerRegistry {
  readonly #runner: ScriptRunner;
  readonly #key: string;
  readonly #script = loadScript('peer_registry');

  constructor(runner: ScriptRunner, keys: RedisKeys) {
    this.#runner = runner;
    this.#key = keys.peers;
  }

  /**
   * Registers `address` for `leaseMs` milliseconds by the clock of Redis. Resolves with all live
   * addresses, and with whether `address` was missing.
   * @throws StoreError if Redis is unavailable
   */
  async beat(
    address: string,
    leaseMs: number,
  ): Promise<{ addresses: readonly string[]; joined: boolean }> {
    const reply = await this.#runner.run(this.#script, [this.#key], [address, leaseMs]);
    const [joined, addresses]: unknown[] = Array.isArray(reply) ? reply : [];
    if (typeof joined !== 'number' || !Array.isArray(addresses)) throw UNEXPECTED;
    return { addresses: addresses.map(String), joined: joined === 1 };
  }

  /**
   * Removes `address`, by a lease of 0 ms.
   * @throws StoreError if Redis is unavailable
   */
  async leave(address: string): Promise<void> {
    await this.#runner.run(this.#script, [this.#key], [address, 0]);
  }
}
