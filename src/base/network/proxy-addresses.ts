/** Joins the entries of `trustedProxies` that are written in the configuration with its files. */
import { AddressList } from './address-list.ts';
import { CidrSet } from './ip-address.ts';

/** A file of IP addresses. Its owner replaces the list when the file changes. */
interface ProxyFile {
  readonly list: AddressList;
}

/**
 * The addresses of all trusted proxies. The written entries are looked up as a {@link CidrSet},
 * which knows `unix` and is faster than an {@link AddressList} for a few networks.
 */
export class ProxyAddresses extends CidrSet {
  override readonly canChange: boolean;
  readonly #written: readonly string[];
  readonly #files: readonly ProxyFile[];

  constructor(written: readonly string[], files: readonly ProxyFile[]) {
    super(written);
    this.canChange = files.length > 0;
    this.#written = written;
    this.#files = files;
  }

  override contains(ip: string): boolean {
    if (super.contains(ip)) return true;
    for (const { list } of this.#files) if (list.contains(ip)) return true;
    return false;
  }

  /** Whether a list contains any address of a trusted proxy. */
  overlaps(addresses: AddressList): boolean {
    const lists = [AddressList.of(this.#written), ...this.#files.map(({ list }) => list)];
    return lists.some((list) => addresses.overlaps(list));
  }
}
