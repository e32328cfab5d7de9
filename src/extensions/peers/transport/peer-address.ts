/** Parses and resolves the addresses of peers. */
import { promises as dns, lookup, V4MAPPED } from 'node:dns';
import { isIP } from 'node:net';
import type { Clock } from '../../../base/clock.ts';
import { cannotListen } from '../../../config/addresses/cannot-listen.ts';
import { readAddress } from '../../../config/addresses/read-address.ts';
import type { Address } from '../../../config/config.ts';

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
const MAX_PEERS = 16_384;
/** The most callbacks that wait for the lookup of one name. Further callbacks are dropped. */
const MAX_WAITING = 16;

/** The address of a peer, with the IP address to which its host was last resolved. */
interface ResolvedPeer {
  readonly host: string;
  readonly port: number;
  ip: string | undefined;
  /** The time of the next lookup, in monotonic milliseconds. */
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
  readonly #peers = new Map<string, ResolvedPeer>();

  /** @param family the IP version of the socket. An IPv6 socket reaches mapped IPv4 addresses */
  constructor(clock: Clock, family: 4 | 6) {
    this.#clock = clock;
    this.#family = family;
  }

  /**
   * Calls `then` with the address: immediately if it is known, otherwise after the lookup. If the
   * lookup fails, `then` is not called.
   */
  find(to: string, then: (ip: string, port: number) => void): void {
    const peer = this.#peers.get(to) ?? this.#add(to);
    if (peer === undefined) return;
    if (peer.ip !== undefined) then(peer.ip, peer.port);
    if (this.#clock.monotonic() >= peer.dueAt && !peer.isPending) this.#lookUp(peer);
    if (peer.ip === undefined && peer.isPending && peer.waiting.length < MAX_WAITING)
      peer.waiting.push(then);
  }

  #add(to: string): ResolvedPeer | undefined {
    const address = parseHostPort(to);
    if (address === undefined) return undefined;

    const [oldest] = this.#peers.keys();
    if (oldest !== undefined && this.#peers.size >= MAX_PEERS) this.#peers.delete(oldest);

    const family = isIP(address.host);
    const isName = family === 0;
    const mapped = family === 4 ? `::ffff:${address.host}` : undefined;
    const peer: ResolvedPeer = {
      ...address,
      ip: family === this.#family ? address.host : mapped,
      dueAt: isName ? 0 : Number.POSITIVE_INFINITY,
      isPending: false,
      waiting: [],
    };
    this.#peers.set(to, peer);
    return peer;
  }

  #lookUp(peer: ResolvedPeer): void {
    peer.isPending = true;
    const hints = this.#family === 6 ? V4MAPPED : 0;
    lookup(peer.host, { family: this.#family, hints }, (error, ip) => {
      peer.isPending = false;
      peer.dueAt = this.#clock.monotonic() + (error === null ? REFRESH_MS : RETRY_MS);
      const waiting = peer.waiting.splice(0);
      if (error !== null) return;
      peer.ip = ip;
      for (const then of waiting) then(ip, peer.port);
    });
  }
}
