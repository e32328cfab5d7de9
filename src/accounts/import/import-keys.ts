/** Finds the ID of an imported customer from its key, the SHA-256 of its key, or its written ID. */
import { hash } from 'node:crypto';
import type { AdminDeps } from '../../admin/admin-deps.ts';
import { invalid } from '../../admin/problems.ts';
import { HASHED } from '../../base/text/key-format.ts';
import type { KeySource } from '../../config/keys/key-sources.ts';
import { formatSource } from '../../config/keys/key-sources.ts';
import { idOfValue, parseClient, readClientOrId } from '../../customers/client-id.ts';
import { hashText } from '../../request/keys/key-hash.ts';
import { idOfKey, sourceNamed } from '../customers/customer-routes.ts';
import { literalKeyErrorOf } from '../customers/new-keys.ts';
import { idOfClient, refuse } from '../record-checks.ts';
import type { CustomerNames } from './import-entries.ts';
import { HEX_DIGEST } from './import-entries.ts';

/** Matches 32 bytes in either alphabet of Base64. */
const BASE64_DIGEST = /^[\w+/-]{43}=?$/;
/** An ID contains this many bytes of the hash, as `hashText` writes them. */
const ID_BYTES = 16;
/** A formula or a query gives this hash for an empty cell. */
const DIGEST_OF_NOTHING = hash('sha256', '', 'buffer');

/**
 * The IDs of the customers in one request.
 *
 * The ID of a key in a header, a query parameter or a cookie is a hash, but of the key as
 * `escapeValue` encodes it, and without `Bearer`. It equals the plain SHA-256 for every key of
 * printable ASCII without spaces, `,`, `=` and `%`. A hash does not reveal whether its key has such
 * a character, so the command warns of that. The IDs of all other sources are not hashes.
 */
export class ImportKeys {
  readonly #deps: AdminDeps;
  readonly #sourceName: string | undefined;
  #source: KeySource | undefined;

  /** @throws ProblemError 400 if the source is unclear, or does not fit the entries */
  constructor(entries: readonly CustomerNames[], sourceName: string | undefined, deps: AdminDeps) {
    this.#deps = deps;
    this.#sourceName = sourceName;

    // These errors concern the whole request, so they must not be reported for each entry.
    if (entries.some(({ key }) => key !== undefined)) this.#findSource();
    if (entries.some(({ key, sha256 }) => key === undefined && sha256 !== undefined)) {
      this.#prefixOfHashes();
    }
  }

  /** @throws ProblemError 400 if the names are invalid, or are those of different customers */
  idOf({ key, sha256, id }: CustomerNames): string {
    const written = id === undefined ? undefined : this.#readId(id);
    const computed = this.#idOfKeyOrHash(key?.trim(), sha256);
    if (written !== undefined && computed !== undefined && written !== computed) {
      throw invalid(
        'the id belongs to another key',
        'leave the id empty for a new customer; sluice customer rotate replaces a key',
      );
    }

    const client = computed ?? written;
    if (client === undefined) throw invalid('it has no key', 'give a key, a sha256 or an id');
    return client;
  }

  /** @throws ProblemError 400 if the key of a new customer is a mistake */
  checkNewKey({ key }: CustomerNames): void {
    if (key === undefined) return;
    refuse(literalKeyErrorOf({ source: this.#findSource(), value: key.trim() }));
  }

  /** Returns where requests have the keys. IDs name their own source, and do not need this one. */
  #findSource(): KeySource {
    this.#source ??= sourceNamed(this.#sourceName, this.#deps.config());
    return this.#source;
  }

  #idOfKeyOrHash(key: string | undefined, sha256: string | undefined): string | undefined {
    const digest = sha256 === undefined ? undefined : readDigest(sha256);
    if (key === undefined) {
      const start = digest?.subarray(0, ID_BYTES).toString('base64url');
      return start && `${this.#prefixOfHashes()}sha256=${start}`;
    }

    // An ID is not a secret. As a key, it would admit any client that has seen it in a log.
    if (HASHED.test(key) || (key.includes('=') && 'value' in readClientOrId(key))) {
      throw invalid('the key is an ID, which no request sends', 'move it to the column id');
    }
    if (digest?.equals(hash('sha256', key, 'buffer')) === false) {
      throw invalid(
        'the sha256 is not the SHA-256 of the key',
        'if the old system adds a salt or a prefix, none of its hashes can be used',
      );
    }
    return idOfKey(this.#findSource(), key);
  }

  /** Returns what comes before the hash in an ID, such as `credential=`. */
  #prefixOfHashes(): string {
    const source = this.#findSource();
    const sample = 'sample';
    const id = idOfValue(source, sample);
    if (id.endsWith(hashText(sample))) return id.slice(0, -hashText(sample).length);

    throw invalid(
      `sha256 cannot identify a customer, because values of ${formatSource(source)} are not hashed`,
      'give the values themselves as key, or name another source',
    );
  }

  #readId(id: string): string {
    // The parser's own error could repeat a key that is in the wrong column.
    if (!id.includes('=') || 'error' in parseClient(id)) {
      throw invalid(
        'the id is not an ID of Sluice',
        'copy it from sluice customer list, or use the column key or sha256 instead',
      );
    }
    return idOfClient('customer', id, {}, this.#deps).client;
  }
}

/** @throws ProblemError 400 if the string is not the SHA-256 of a key */
function readDigest(text: string): Buffer {
  const hex = HEX_DIGEST.exec(text)?.[1];
  if (hex === undefined && !BASE64_DIGEST.test(text)) {
    throw invalid(
      'the sha256 is not a whole SHA-256',
      'use 64 hexadecimal digits, or 44 characters of Base64',
    );
  }

  const digest = hex === undefined ? Buffer.from(text, 'base64') : Buffer.from(hex, 'hex');
  if (!digest.equals(DIGEST_OF_NOTHING)) return digest;
  throw invalid('the sha256 is that of an empty key', 'give the hash of a key, or delete the row');
}
