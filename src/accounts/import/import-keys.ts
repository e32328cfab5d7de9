/** Reads the name of an imported customer: its key, the SHA-256 of its key, or its ID. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { invalid } from '../../admin/problems.ts';
import type { KeySource } from '../../config/keys/key-sources.ts';
import { formatSource } from '../../config/keys/key-sources.ts';
import { idPrefixOf, parseClient } from '../../customers/client-id.ts';
import { isSecret } from '../../request/keys/key.ts';
import type { AccountState } from '../account-state.ts';
import type { ClientName } from '../names/client-name.ts';
import { readKey, readName, sourceNamed } from '../names/client-name.ts';
import type { CustomerNames } from './import-entries.ts';
import { HEX_DIGEST } from './import-entries.ts';

/** Matches 32 bytes in either alphabet of Base64. */
const BASE64_DIGEST = /^[\w+/-]{43}=?$/;

/** An ID contains this many bytes of the hash, as `hashText` writes them. */
const ID_BYTES = 16;

/** A formula or a query gives this hash for an empty cell. */
const DIGEST_OF_NOTHING = hash('sha256', '', 'buffer');

/** Reads the names of the customers in one request. */
export class ImportKeys {
  readonly #state: AccountState;
  readonly #sourceName: string | undefined;
  /** Where requests have the keys. IDs name their own source, and do not need this one. */
  readonly #source: KeySource | undefined;

  /** @throws ProblemError 400 if the source is unclear, or does not fit the entries */
  constructor(
    entries: readonly CustomerNames[],
    sourceName: string | undefined,
    state: AccountState,
  ) {
    this.#state = state;
    this.#sourceName = sourceName;

    // These errors concern the whole request, so they must not be reported for each entry.
    const needsSource = entries.some(({ key, sha256 }) => (key ?? sha256) !== undefined);
    const source = needsSource ? sourceNamed(sourceName, state.config()) : undefined;
    const hasHashes = entries.some(({ key, sha256 }) => key === undefined && sha256 !== undefined);
    if (hasHashes && source !== undefined && !isSecret(source)) {
      throw invalid(
        `sha256 cannot identify a customer, because ${formatSource(source)} is not hashed`,
        'give the values themselves as key, or name another source',
      );
    }
    this.#source = source;
  }

  /** @throws ProblemError 400 if the names are invalid, or are those of different customers */
  nameOf({ key, sha256, id }: CustomerNames): ClientName {
    const written = id === undefined ? undefined : this.#readId(id);
    const computed = this.#readKeyOrHash(key, sha256);
    if (written !== undefined && computed?.possibleIds.includes(written.id) === false) {
      throw invalid(
        'the id belongs to another key',
        'leave the id empty for a new customer; sluice customer rotate replaces a key',
      );
    }

    const name = computed ?? written;
    if (name === undefined) throw invalid('it has no key', 'give a key, a sha256 or an id');
    return name;
  }

  #readKeyOrHash(key: string | undefined, sha256: string | undefined): ClientName | undefined {
    const digest = sha256 === undefined ? undefined : readDigest(sha256);
    if (key === undefined) return digest && this.#nameOfDigest(digest);

    if (digest?.equals(hash('sha256', key.trim(), 'buffer')) === false) {
      throw invalid(
        'the sha256 is not the SHA-256 of the key',
        'if the old system adds a salt or a prefix, none of its hashes can be used',
      );
    }
    return readKey(key, this.#sourceName, this.#state, this.#source);
  }

  #nameOfDigest(digest: Buffer): ClientName {
    const source = this.#source;
    assert(source !== undefined, 'a request with hashes has a source');

    const value = `sha256=${digest.subarray(0, ID_BYTES).toString('base64url')}`;
    const id = idPrefixOf(source) + value;
    return { id, possibleIds: [id], client: { source, value }, isLiteral: false, bare: undefined };
  }

  #readId(id: string): ClientName {
    // The parser's own error could repeat a key that is in the wrong column.
    if (!id.includes('=') || 'error' in parseClient(id)) {
      throw invalid(
        'the id is not an ID of Sluice',
        'copy it from sluice customer list, or use the column key or sha256 instead',
      );
    }
    return readName('customer', id, this.#state);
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
