/**
 * Reads the certificates, keys and authorities of a loaded configuration again, without its file.
 * Certificates expire, so they must not wait until an operator corrects an error elsewhere.
 *
 * A changed file passes the same checks as at the start. Each pair of certificate and key, and each
 * file of authorities, is renewed on its own: if it is invalid or half written, its last content
 * stays, and the others are still renewed.
 */
import assert from 'node:assert';
import { listenerCertificateOf } from '../build-config.ts';
import type { ClientTls, Config, ListenerFiles, ListenerTls } from '../config.ts';
import type { TlsShape } from '../schema/shapes.ts';
import { belongTogether, expiredOn, PemFiles } from './pem-files.ts';

/** The result of {@link renewCertificates}. */
export interface Renewal {
  /** Shares everything but its `tls` blocks with the given configuration. */
  readonly config: Config;
  /** One line for each file that was refused, and for each new certificate that has expired. */
  readonly problems: readonly string[];
}

/** The paths or the PEM texts of a certificate and its key. */
interface KeyPair<Text = string> {
  readonly cert: Text;
  readonly key: Text;
}

/**
 * Returns a configuration with the current content of its PEM files. Synchronous, and parses only
 * the files that have changed.
 *
 * @param loaded as it was loaded from its source, and not merged with a running configuration
 * @param now in milliseconds since the Unix epoch
 */
export function renewCertificates(loaded: Config, now: number): Renewal {
  const { tlsFiles: files, tls, redis, etcd, rateLimitService: service } = loaded;
  const reader = new RenewalReader(files.directory, now);
  const config: Config = {
    ...loaded,
    tls: reader.listener(tls, files.listener),
    rateLimitService: service && {
      ...service,
      tls: reader.listener(service.tls, files.rateLimitService),
      xds: service.xds && reader.client(service.xds, files.xds),
    },
    redis: redis && reader.client(redis, files.redis),
    etcd: etcd && reader.client(etcd, files.etcd),
    upstreams: new Map(
      Array.from(loaded.upstreams, ([name, upstream]) => [
        name,
        reader.client(upstream, files.upstreams.get(name)),
      ]),
    ),
  };
  return { config, problems: [...reader.problems] };
}

/** Renews single blocks, and collects the problems of their files. */
class RenewalReader {
  /** A set, because many upstreams may name the same file. */
  readonly problems = new Set<string>();
  readonly #pem: PemFiles;
  readonly #now: number;

  constructor(directory: string, now: number) {
    this.#pem = new PemFiles(directory);
    this.#now = now;
  }

  /** Renews the `tls` block of a listener. */
  listener(
    tls: ListenerTls | undefined,
    files: ListenerFiles | undefined,
  ): ListenerTls | undefined {
    if (tls === undefined || files === undefined) return tls;

    const certificates = tls.certificates.map((current, i) => {
      const paths = files.certificates[i];
      assert(paths !== undefined, 'each certificate has its files');
      const pair = this.#changedPair(current, paths);
      return pair === undefined ? current : listenerCertificateOf(pair.cert, pair.key);
    });
    return { ...tls, certificates, clientCa: this.#authorities(tls.clientCa, files.clientCa) };
  }

  /** Renews `tls` in the settings of a connection to a server, such as an upstream. */
  client<Block extends { readonly tls: ClientTls | undefined }>(
    block: Block,
    files: TlsShape | undefined,
  ): Block {
    const { tls } = block;
    if (tls === undefined || files === undefined) return block;

    const { cert, key } = files;
    const hasPair = cert !== undefined && key !== undefined;
    const pair = hasPair ? this.#changedPair(tls, { cert, key }) : undefined;
    return { ...block, tls: { ...tls, ...pair, ca: this.#authorities(tls.ca, files.ca) } };
  }

  #authorities(current: string | undefined, path: string | undefined): string | undefined {
    if (path === undefined || this.#pem.contains(path, current)) return current;
    return this.#read(path, 'certificate') ?? current;
  }

  /** Returns the texts of a pair that has changed and is valid. */
  #changedPair(current: KeyPair<string | undefined>, paths: KeyPair): KeyPair | undefined {
    const pem = this.#pem;
    const isSame = pem.contains(paths.cert, current.cert) && pem.contains(paths.key, current.key);
    if (isSame) return undefined;

    const cert = this.#read(paths.cert, 'certificate');
    const key = this.#read(paths.key, 'key');
    if (cert === undefined || key === undefined) return undefined;
    if (!belongTogether(cert, key)) {
      this.#report(paths.key, `does not match the certificate ${pem.resolve(paths.cert)}`);
      return undefined;
    }

    // As at the start, this is only a warning.
    const validTo = expiredOn(cert, this.#now);
    if (validTo !== undefined) this.#report(paths.cert, `expired on ${validTo}`);
    return { cert, key };
  }

  #read(path: string, holds: 'certificate' | 'key'): string | undefined {
    const reading = this.#pem.read(path, holds);
    if ('text' in reading) return reading.text;

    const { error, hint } = reading;
    this.#report(path, hint === undefined ? error : `${error} (${hint})`);
    return undefined;
  }

  #report(path: string, problem: string): void {
    this.problems.add(`${this.#pem.resolve(path)} ${problem}`);
  }
}
