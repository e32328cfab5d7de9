/** The TLS settings of a gateway that a test creates without a configuration file. */
import { readFileSync } from 'node:fs';
import { hostsOf, validityOf } from '../../../src/config/certificates/pem-files.ts';
import type { ListenerTls } from '../../../src/config/config.ts';
import { defaultsOf } from '../../../src/config/reading/config-reader.ts';
import { listenerTlsSettings } from '../../../src/config/schema/tls.ts';
import type { KeyPair } from './certificates.ts';

/** Returns the default settings with these certificates, and with `changes` applied. */
export function tlsWith(
  pairs: readonly KeyPair[],
  changes: Partial<ListenerTls> = {},
): ListenerTls {
  const certificates = pairs.map(({ cert, key }) => {
    const text = readFileSync(cert, 'utf8');
    return {
      cert: text,
      key: readFileSync(key, 'utf8'),
      hosts: hostsOf(text),
      validity: validityOf(text),
    };
  });
  return { ...defaultsOf(listenerTlsSettings.settings), certificates, ...changes };
}
