/** Finds the admin listener for a command, by the flag `--admin` or by its default. */
import { isWildcard } from '../../config/addresses/hosts.ts';
import { readAddress } from '../../config/addresses/read-address.ts';
import { parseHttpUrl } from '../../config/addresses/urls.ts';
import type { Address } from '../../config/config.ts';
import { usageError } from '../program.ts';

/** The default of `admin.listen`. */
export const DEFAULT_ADMIN_ADDRESS: Address = { host: '127.0.0.1', port: 9088 };

const FORMAT_HINT = 'use host:port or a URL, such as 127.0.0.1:9088 or https://sluice.example.com';

/** An admin listener, or a proxy in front of it. */
export interface AdminListener {
  /** The URL to which a path such as `/v1/limits` is appended. It contains no credential. */
  readonly url: string;
  /** The Host header. With `https`, the certificate must be valid for this name. */
  readonly host: string;
}

/**
 * Returns the listener that `--admin` names, or the default listener without the flag.
 * @throws SluiceError SLUICE_USAGE if the text is invalid. The error does not repeat the text,
 *   which may be a misplaced key
 */
export function parseAdminFlag(text: string | undefined): AdminListener {
  if (text === undefined) return listenerAt(DEFAULT_ADMIN_ADDRESS);
  if (text.includes('://')) return parseUrl(text);

  const reading = readAddress(text);
  if ('error' in reading) throw usageError(`--admin: the address is invalid (${FORMAT_HINT})`);
  if (reading.value.port === 0) {
    throw usageError(`--admin: port 0 is not a valid port (${FORMAT_HINT})`);
  }
  return listenerAt(reading.value);
}

/** Returns the listener at an address. A listener on all addresses is reached over loopback. */
export function listenerAt({ host, port }: Address): AdminListener {
  const loopback = host.includes(':') ? '::1' : '127.0.0.1';
  const name = isWildcard(host) ? loopback : host;
  return {
    url: `http://${name.includes(':') ? `[${name}]` : name}:${port}`,
    // A listener without a token accepts no other host name.
    host: 'localhost',
  };
}

/** Ignores a fragment, so that the URL of any view of the dashboard works. */
function parseUrl(text: string): AdminListener {
  const url = parseHttpUrl(text);
  if (url === undefined || url.port === '0') {
    throw usageError(`--admin: this is not a valid http or https URL (${FORMAT_HINT})`);
  }
  if (url.username !== '' || url.password !== '' || url.search !== '') {
    throw usageError(
      '--admin: the URL must not contain a user, a password or a query ' +
        '(put the token into SLUICE_ADMIN_TOKEN)',
    );
  }
  return { url: url.origin + url.pathname.replace(/\/$/, ''), host: url.host };
}
