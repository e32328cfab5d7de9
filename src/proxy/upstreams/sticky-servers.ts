import type { KeySource } from '../../config/config.ts';
import { hash, mix } from '../../core/hash.ts';
import type { ErrorLog } from '../../core/logger.ts';
import type { LimitedRequest } from '../../request/key.ts';
import { KeyReader } from '../../request/key.ts';
import type { ServerEntry, UpstreamServer } from './server-entry.ts';

/**
 * Assigns keys to servers by weighted rendezvous hashing (Thaler and Ravishankar, 1998): each key
 * ranks all servers, and uses the first available one. All instances agree, and only the keys of a
 * removed or unavailable server move.
 */
export class StickyServers {
  readonly #reader: KeyReader;
  readonly #errors: ErrorLog;
  readonly #entries: readonly {
    readonly entry: ServerEntry;
    readonly id: number;
    readonly weight: number;
  }[];

  constructor(
    key: readonly KeySource[],
    ipv6Prefix: number,
    entries: readonly ServerEntry[],
    errors: ErrorLog,
    weights: readonly number[] = [],
  ) {
    this.#errors = errors;
    this.#reader = new KeyReader([key], ipv6Prefix);
    this.#entries = entries.map((entry, i) => ({
      entry,
      id: hash(entry.origin, 0),
      weight: weights[i] ?? 1,
    }));
  }

  /** The key of a request; undefined if it is missing or ambiguous. */
  keyOf(request: LimitedRequest): string | undefined {
    try {
      return this.#reader.read(request);
    } catch (error) {
      this.#errors.reportIfBug('sticky sessions', error);
      return undefined;
    }
  }

  /** Selects the server of a key, in the same order of precedence as `Upstream.pick`. */
  pick(key: string, now: number, except: UpstreamServer | undefined): UpstreamServer | undefined {
    const keyHash = hash(key, 0);
    let chosen: UpstreamServer | undefined;
    let highest = Number.NEGATIVE_INFINITY;
    for (const { entry, id, weight } of this.#entries) {
      const { length } = entry.servers;
      for (const server of entry.servers) {
        // If the only address changes, sessions stay with their entry.
        const place = length === 1 ? id : hash(server.address ?? '', id);
        // From -23 times the number of addresses to 0.
        const preference = (Math.log((mix(keyHash, place) + 0.5) / 2 ** 32) * length) / weight;
        const rank =
          preference + (server.health.available(now) ? 2e6 : 0) + (server === except ? 0 : 1e6);
        if (rank <= highest) continue;
        highest = rank;
        chosen = server;
      }
    }
    return chosen;
  }
}
