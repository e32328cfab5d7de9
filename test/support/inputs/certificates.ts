/** Creates a certificate authority and certificates for one test. */
import { execFile } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { requireServer } from '../servers/servers.ts';
import { PATIENCE_MS } from '../time/patience.ts';

export interface Certificates {
  readonly dir: string;
  /** Path of the authority's certificate. */
  readonly ca: string;
  /** Path of the server certificate, valid for 127.0.0.1 and `redis.test`. */
  readonly cert: string;
  readonly key: string;
  /**
   * Issues another certificate.
   * @param name of the files and the subject
   * @param hosts such as `DNS:a.test,DNS:*.b.test`
   * @param days may be negative: the certificate has expired
   */
  issue(name: string, hosts: string, days?: number): Promise<KeyPair>;
  /** Issues a certificate like `issue`, but with an RSA key instead of an ECDSA key. */
  issueRsa(name: string, hosts: string): Promise<KeyPair>;
  remove(): void;
}

/** Paths of PEM files. */
export interface KeyPair {
  readonly cert: string;
  readonly key: string;
}

/**
 * Replaces the PEM files in a configuration by existing ones, because it would be invalid without
 * them.
 */
export function withFiles(config: string, { cert, key }: KeyPair): string {
  return config
    .replaceAll(/\b(cert|ca|clientCa): [^\s,}]+\.(?:pem|crt)\b/g, `$1: ${cert}`)
    .replaceAll(/\bkey: [^\s,}]+\.(?:pem|key)\b/g, `key: ${key}`);
}

/**
 * The options of `openssl req` for a new key. LibreSSL, which macOS has, may otherwise write the
 * parameters of the curve instead of its name, and TLS rejects such a key.
 */
export const NEW_KEY = [
  '-newkey',
  'ec',
  '-pkeyopt',
  'ec_paramgen_curve:prime256v1',
  '-pkeyopt',
  'ec_param_enc:named_curve',
  '-nodes',
];

/** Uses openssl; takes about 50 ms. */
export async function createCertificates(): Promise<Certificates> {
  const dir = temporaryFolder('certificates');
  const openssl = (...args: readonly string[]) =>
    promisify(execFile)(requireServer('openssl'), args, { cwd: dir, timeout: PATIENCE_MS });
  await openssl(
    'req',
    '-x509',
    ...NEW_KEY,
    '-keyout',
    'ca.key',
    '-out',
    'ca.pem',
    '-days',
    '2',
    '-subj',
    '/CN=test authority',
  );
  const file = (name: string): string => join(dir, name);
  let serial = 0;
  const issue = async (
    name: string,
    hosts: string,
    days = 2,
    newKey = NEW_KEY,
  ): Promise<KeyPair> => {
    const number = String(++serial);
    await openssl(
      'req',
      ...newKey,
      '-keyout',
      `${name}.key`,
      '-out',
      `${name}.csr`,
      '-subj',
      `/CN=${name}`,
    );
    writeFileSync(file(`${name}.hosts`), `subjectAltName=${hosts}\n`);
    await openssl(
      'x509',
      '-req',
      '-in',
      `${name}.csr`,
      '-CA',
      'ca.pem',
      '-CAkey',
      'ca.key',
      '-set_serial',
      number,
      '-out',
      `${name}.pem`,
      '-days',
      String(days),
      '-extfile',
      `${name}.hosts`,
    );
    return { cert: file(`${name}.pem`), key: file(`${name}.key`) };
  };
  return {
    dir,
    ca: file('ca.pem'),
    ...(await issue('server', 'IP:127.0.0.1,DNS:redis.test')),
    issue,
    issueRsa: (name, hosts) => issue(name, hosts, undefined, ['-newkey', 'rsa:2048', '-nodes']),
    remove: () => rmSync(dir, { recursive: true, force: true }),
  };
}
