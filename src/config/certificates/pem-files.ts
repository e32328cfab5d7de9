/** Reads and validates the certificates, keys and other files that a configuration names. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { resolve } from 'node:path';
import { codeOf, reasonOf } from '../../base/errors.ts';
import { describeFolder } from '../../base/file-watcher.ts';
import type { FileFault } from './pem-certificates.ts';
import { certificatesFault } from './pem-certificates.ts';

/** The content of a file, or an error that continues a sentence after the name of the file. */
export type PemReading = { readonly text: string } | FileFault;

/** When a certificate is valid, in milliseconds since the Unix epoch. */
export interface Validity {
  readonly notBefore: number;
  readonly notAfter: number;
}

/** Bundles of all public certificate authorities have a few hundred KiB. */
const MAX_BYTES = 4 * 1024 * 1024;

/**
 * The files that a configuration refers to. Reads each PEM file once, so that the checked content
 * is the one in use.
 */
export class PemFiles {
  readonly #directory: string;
  readonly #read = new Map<string, PemReading>();
  /** By content, because many upstreams may name one bundle with 150 certificates. */
  readonly #certificateFaults = new Map<string, FileFault | undefined>();

  /** Relative paths start at `directory`. */
  constructor(directory: string) {
    this.#directory = directory;
  }

  /** The absolute path of a file. */
  resolve(path: string): string {
    return resolve(this.#directory, path);
  }

  /** Returns the content of a list, or why it is unreadable. Its changes start no reload. */
  readList(path: string): PemReading {
    return readText(this.resolve(path), 'a list');
  }

  /** Returns the content of a PEM file, or why it is invalid. */
  read(path: string, holds: 'certificate' | 'key'): PemReading {
    const reading = this.#readOnce(path);
    if ('error' in reading) return reading;

    const { text } = reading;
    if (holds === 'key') return keyFault(text) ?? reading;
    if (!this.#certificateFaults.has(text)) {
      this.#certificateFaults.set(text, certificatesFault(text));
    }
    return this.#certificateFaults.get(text) ?? reading;
  }

  /** Whether a PEM file has this content. Unlike {@link read}, it parses nothing. */
  contains(path: string, text: string | undefined): boolean {
    const reading = this.#readOnce(path);
    return 'text' in reading && reading.text === text;
  }

  #readOnce(path: string): PemReading {
    const reading = this.#read.get(path) ?? readText(this.resolve(path), 'a PEM file');
    this.#read.set(path, reading);
    return reading;
  }

  /**
   * Adds a folder to the files whose changes start a reload, and returns its absolute path. Call
   * this before reading the folder, so that a change during the reading is noticed.
   *
   * @throws an error of the file system if the folder cannot be listed
   */
  watchFolder(path: string): string {
    const folder = this.resolve(path);
    this.#read.set(path, { text: describeFolder(folder) });
    return folder;
  }

  /** Returns the content of a file after {@link read}, or undefined if it was unreadable. */
  text(path: string): string | undefined {
    const reading = this.#read.get(path);
    return reading !== undefined && 'text' in reading ? reading.text : undefined;
  }

  /** The content of all files after {@link read}, by absolute path. */
  get texts(): ReadonlyMap<string, string> {
    return new Map(
      Array.from(this.#read.keys(), (path) => [this.resolve(path), this.text(path) ?? '']),
    );
  }
}

/** Whether the key belongs to the certificate. Both must be valid. */
export function belongTogether(certificate: string, key: string): boolean {
  return new X509Certificate(certificate).checkPrivateKey(createPrivateKey(key));
}

/**
 * Returns the end of a certificate's validity as text, if it is before `now` (milliseconds since
 * the Unix epoch). Returns undefined for anything else, also for a text that is not a certificate.
 */
export function expiredOn(certificate: string, now: number): string | undefined {
  try {
    const { validTo } = new X509Certificate(certificate);
    return Date.parse(validTo) > now ? undefined : validTo;
  } catch {
    return undefined;
  }
}

/** Returns the validity of the first certificate in a PEM text, without its intermediates. */
export function validityOf(certificate: string): Validity {
  const { validFrom, validTo } = new X509Certificate(certificate);
  return { notBefore: Date.parse(validFrom), notAfter: Date.parse(validTo) };
}

/**
 * The hosts in the subjectAltName of a certificate, in lower case. The common name is no longer
 * used (RFC 9525).
 */
export function hostsOf(certificate: string): readonly string[] {
  const names = new X509Certificate(certificate).subjectAltName ?? '';
  return Array.from(names.matchAll(/(?:^|, )DNS:([^,"]+)/g), ([, host = '']) => host.toLowerCase());
}

/** A certificate as PEM text, with its {@link hostsOf}. */
interface HostsCertificate {
  readonly cert: string;
  readonly hosts: readonly string[];
}

/**
 * Groups the certificates that are alternatives for one site, such as one with RSA and one with
 * ECDSA. Sites are in the order of their first certificates. Only certificates with equal hosts are
 * parsed, because a listener may have hundreds.
 */
export function sitesOf<T extends HostsCertificate>(certificates: readonly T[]): T[][] {
  const sites: T[][] = [];
  const firstByHosts = new Map<string, T[]>();
  for (const certificate of certificates) {
    const hosts = certificate.hosts.toSorted().join();
    const first = firstByHosts.get(hosts);
    if (first?.every(({ cert }) => areAlternatives(cert, certificate.cert))) {
      first.push(certificate);
      continue;
    }

    const site = [certificate];
    sites.push(site);
    if (first === undefined) firstByHosts.set(hosts, site);
  }
  return sites;
}

/** Whether two certificates have the same names, and different types of keys. */
function areAlternatives(certificate: string, other: string): boolean {
  const first = new X509Certificate(certificate);
  const second = new X509Certificate(other);
  const hasSameType = first.publicKey.asymmetricKeyType === second.publicKey.asymmetricKeyType;
  return !hasSameType && sortedNamesOf(first) === sortedNamesOf(second);
}

function sortedNamesOf({ subjectAltName = '' }: X509Certificate): string {
  return subjectAltName.toLowerCase().split(', ').sort().join();
}

function readText(file: string, kind: string): PemReading {
  try {
    const found = statSync(file);
    if (found.isDirectory()) return { error: 'cannot be read: it is a directory' };
    if (!found.isFile()) return { error: 'cannot be read: it is not a regular file' };
    if (found.size > MAX_BYTES) return { error: `is too large to be ${kind}` };
    return { text: readFileSync(file, 'utf8') };
  } catch (error) {
    return { error: `cannot be read: ${unreadableReason(error)}` };
  }
}

function keyFault(text: string): FileFault | undefined {
  if (/ENCRYPTED/.test(text)) {
    const hint = 'decrypt it with openssl pkey -in <file> -out <new file>';
    return { error: 'contains an encrypted key, which is not supported', hint };
  }
  if (!/-----BEGIN (?:[A-Z]+ )?PRIVATE KEY-----/.test(text)) {
    return { error: 'contains no PEM private key' };
  }
  try {
    createPrivateKey(text);
    return undefined;
  } catch {
    return { error: 'contains an invalid private key' };
  }
}

const REASONS: Readonly<Record<string, string>> = {
  ENOENT: 'the file does not exist',
  EACCES: 'permission denied',
  EISDIR: 'it is a directory',
  ENOTDIR: 'part of the path is not a directory',
};

/** Describes why a file could not be read. */
export function unreadableReason(error: unknown): string {
  return REASONS[codeOf(error) ?? ''] ?? reasonOf(error);
}
