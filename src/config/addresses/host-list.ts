/** The format of the file that lists the addresses of peers. */

import { canonicalIp } from '../../base/network/ip-address.ts';
import { formatAddress } from './address.ts';
import { readAddress } from './read-address.ts';

/** An invalid line. */
export interface HostListError {
  /** The number of the line, starting at 1. */
  readonly line: number;
  readonly message: string;
  readonly hint: string;
}

/** The valid addresses of a list of hosts, and its invalid lines. */
export interface HostList {
  /** The addresses in the order of the lines, without duplicates. */
  readonly addresses: readonly string[];
  readonly errors: readonly HostListError[];
}

/** Invalid lines count, too, so that a file that is something else causes little work. */
const MAX_HOSTS = 16_384;
/** A host name has at most 253 characters. */
const MAX_CHARACTERS = 300;
const LINE = /[^\r\n]*(?:\r\n?|\n)?/g;
const HINT = 'use one host:port per line, for example 10.1.2.3:7946 or [2001:db8::1]:7946';
const OTHER_ENCODING: HostListError = {
  line: 1,
  message: 'the file is in another encoding, or is compressed',
  hint: 'save it as UTF-8',
};

/**
 * Parses a list with one `host:port` per line, IPv6 in brackets, and `#` for comments. Returns
 * invalid lines as errors.
 */
export function parseHostList(text: string): HostList {
  const addresses = new Set<string>();
  const errors: HostListError[] = [];
  let line = 0;
  for (const [written] of text.matchAll(LINE)) {
    line += 1;
    const hostPort = written.replace(/#.*/s, '').trim();
    if (hostPort === '') continue;
    if (addresses.size + errors.length >= MAX_HOSTS) {
      const hint = 'this line and all following lines are ignored';
      errors.push({ line, message: `more than ${MAX_HOSTS} hosts`, hint });
      break;
    }

    const reading = readAddress(hostPort.slice(0, MAX_CHARACTERS));
    if ('value' in reading && reading.value.port > 0) {
      const { host, port } = reading.value;
      addresses.add(formatAddress({ host: canonicalIp(host) ?? host.toLowerCase(), port }));
    } else {
      const message = 'error' in reading ? reading.error.message : 'port 0 is not a valid port';
      // Control characters are replaced, because the message may be shown in a terminal.
      errors.push({ line, message: message.replaceAll(/[^\x20-\x7e]/g, '?'), hint: HINT });
    }
  }

  // In UTF-16, every second byte is 0, so no line is valid.
  const isBinary = addresses.size === 0 && text.includes('\0');
  return { addresses: [...addresses], errors: isBinary ? [OTHER_ENCODING] : errors };
}
