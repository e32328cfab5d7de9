/** Parses and resolves the addresses of peers. */
import { promises as dns, lookup, V4MAPPED } from 'node:dns';
import { isIP } from 'node:net';
import { cannotListen, readAddress } from '../../config/addresses.ts';
import type { Address } from '../../config/config.ts';
import type { Clock } from '../../core/clock.ts';

/**
 * Parses `10.0.0.1:7946`, `[fd00::1]:7946` or `gateway-1.example:7946`. Returns `undefined` if the
 * text is invalid.
 */
export function parseHostPort(text: string): Address | undefined {
  const reading = readAddress(text);
  return 'value' in reading && reading.value.port > 0 ? reading.value : undefined;
}

/**
 * The address to bind for `listen.host`, which may be a name.
 * @throws SluiceError SLUICE_LISTEN
 */
export async function addressToBind(listen: Address): Promise<string> {
  if (isIP(listen.host) !== 0) return listen.host;
  try {
    return (await dns.lookup(listen.host)).address;
  } catch (error) {
    throw cannotListen(listen, error, 'peers.listen');
  }
}

const REFRESH_MS = 30_000;
const RETRY_MS = 1_000;
const MAX_ENTRIES = 16_384;
const MAX_WAITING = 16;

interface Entry {
  readonly host: string;
  readonly port: number;
  ip: string | undefined;
  /** When to look it up again, monotonic milliseconds. */
  dueAt: number;
  isPending: boolean;
  waiting: ((ip: string, port: number) => void)[];
}

/**
 * Resolves `host:port` to an address for datagrams. Names are looked up on first use, and again
 * every 30 s in the background; the last known address stays in use while lookups fail.
 */
export class AddressResolver {
  readonly #clock: Clock;
  readonly #family: 4 | 6;
  readonly #entries = new Map<string, Entry>();

  /** @param family of the socket; one of family 6 reaches IPv4 addresses by mapping */
  constructor(clock: Clock, family: 4 | 6) {
    this.#clock = clock;
    this.#family = family;
  }

  /**
   * Calls `then` with the address: immediately if it is known, otherwise after the lookup. If the
   * lookup fails, `then` is not called.
   */
  find(to: string, then: (ip: string, port: number) => void): void {
    const entry = this.#entries.get(to) ?? this.#add(to);
    if (entry === undefined) return;
    if (entry.ip !== undefined) then(entry.ip, entry.port);
    if (this.#clock.monotonic() >= entry.dueAt && !entry.isPending) this.#lookUp(entry);
    if (entry.ip === undefined && entry.isPending && entry.waiting.length < MAX_WAITING)
      entry.waiting.push(then);
  }

  #add(to: string): Entry | undefined {
    const address = parseHostPort(to);
    if (address === undefined) return undefined;
    const [oldest] = this.#entries.keys();
    if (oldest !== undefined && this.#entries.size >= MAX_ENTRIES) this.#entries.delete(oldest);
    const family = isIP(address.host);
    const mapped = family === 4 ? `::ffff:${address.host}` : undefined;
    const entry: Entry = {
      ...address,
      ip: family === this.#family ? address.host : mapped,
      dueAt: family === 0 ? 0 : Number.POSITIVE_INFINITY,
      isPending: false,
      waiting: [],
    };
    this.#entries.set(to, entry);
    return entry;
  }

  #lookUp(entry: Entry): void {
    entry.isPending = true;
    const hints = this.#family === 6 ? V4MAPPED : 0;
    lookup(entry.host, { family: this.#family, hints }, (error, ip) => {
      entry.isPending = false;
      entry.dueAt = this.#clock.monotonic() + (error === null ? REFRESH_MS : RETRY_MS);
      const waiting = entry.waiting.splice(0);
      if (error !== null) return;
      entry.ip = ip;
      for (const then of waiting) then(ip, entry.port);
    });
  }
}
