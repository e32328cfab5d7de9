/** Lets instances find each other through Redis, by `lua/extensions/peer_registry.lua`. */

import { StoreError } from '../../../base/errors.ts';
import type { ScriptRunner } from '../../../redis/lua-script.ts';
import { loadScript } from '../../../redis/lua-script.ts';
import type { RedisKeys } from '../../../redis/redis-keys.ts';
import type { Registrations, RegistryStore } from './registry-discovery.ts';

const UNEXPECTED = new StoreError('SLUICE_STORE_REPLY', 'unexpected reply from the peer registry', {
  store: 'redis',
});

/** A list of peers, as Redis has sent it. */
interface PeerList {
  readonly version: string;
  readonly addresses: readonly string[];
}

const NO_LIST: PeerList = { version: '', addresses: [] };

/**
 * Stores the addresses of live peers in Redis, for `peers.discovery.registry: redis`. Redis sends
 * the list only after it has changed.
 */
export class PeerRegistry implements RegistryStore {
  readonly #runner: ScriptRunner;
  readonly #keys: readonly string[];
  readonly #script = loadScript('peer_registry');
  #list = NO_LIST;
  /** The end of the TTL that the latest answered call has stored, by the clock of Redis. */
  #ownExpiry = 0;
  /** Whether a later call has no reply, so that it may have stored another expiry. */
  #hasUnansweredCall = false;

  constructor(runner: ScriptRunner, keys: RedisKeys) {
    this.#runner = runner;
    this.#keys = [keys.peers, keys.peersVersion];
  }

  /**
   * Registers `address` for `ttlMs` milliseconds by the clock of Redis.
   * @throws StoreError if Redis is unavailable
   */
  async beat(address: string, ttlMs: number): Promise<Registrations> {
    const known = this.#list;
    const args = [address, ttlMs, known.version];
    const knowsOwnExpiry = !this.#hasUnansweredCall;
    this.#hasUnansweredCall = true;
    const reply = await this.#runner.run(this.#script, this.#keys, args);

    const fields: unknown[] = Array.isArray(reply) ? reply : [];
    const [added, version, listed, formerExpiry, expiry] = fields;
    if (typeof version !== 'string' || !Array.isArray(listed)) throw UNEXPECTED;

    const addresses = version === known.version ? known.addresses : listed.map(String);
    this.#list = { version, addresses };
    const wasTakenOver = knowsOwnExpiry && Number(formerExpiry) > this.#ownExpiry;
    this.#ownExpiry = Number(expiry);
    this.#hasUnansweredCall = false;
    return { addresses, joined: added === 1, wasTakenOver };
  }

  /**
   * Removes `address`, by a TTL of 0 ms.
   * @throws StoreError if Redis is unavailable
   */
  async leave(address: string): Promise<void> {
    await this.#runner.run(this.#script, this.#keys, [address, 0]);
  }
}
