/** Finds out who sends a request: a customer, an exempt client, or a client to turn away. */
import type { Config, LimitConfig } from '../config/config.ts';
import { formatPart } from '../config/keys/key-sources.ts';
import { checkCredential, isAuthorization } from '../request/credential-sources.ts';
import type { Identity, LimitedRequest } from '../request/limited-request.ts';
import { AmbiguousField } from '../request/limited-request.ts';
import type { ClientReader, EncodedKey, FoundClient } from './client-id.ts';
import { blockId, clientId, clientReader, parseClient } from './client-id.ts';
import type { JwtResult, JwtVerifier } from './jwt-verifier.ts';
import { idInUse } from './key-ids.ts';
import type { ListedClient, ListedKinds, ListReaders } from './list-readers.ts';
import { listReadersOf } from './list-readers.ts';
import type { MissingClaimLog } from './missing-claim-log.ts';
import type { Customer, RecordEnd } from './records/record.ts';
import type { Records } from './records/records.ts';
import { clientsBlockedWith, isRetired } from './rotations.ts';
import type { TeamSearch } from './team-blocks.ts';
import { blockedTeamOf, teamSearchOf } from './team-blocks.ts';

/** Who sends a request, as far as the configuration and records identify it. */
export interface Caller extends Identity {
  /** The record of the customer, with the plan that it inherits from its team. */
  readonly customer: Customer | undefined;
  /**
   * The ID of the record in `customer`. It cannot be found again when a store has decided, because
   * a request forgets its header if the client leaves before that.
   */
  readonly customerId: string | undefined;
  /** Whether no limit applies to the caller. This does not lift a refusal. */
  readonly isExempt: boolean;
  /** Why the caller is turned away before any limit is asked. */
  readonly refusal: CallerRefusal | undefined;
  /** Whether an OPTIONS request has a header of `customers`, which no browser's preflight has. */
  readonly hasKeyInOptions?: boolean;
  /** Whether `onFailure: allow` lets a JWT pass unread. Its claims then are not "missing". */
  readonly skipsToken?: true;
}

/** The reasons to turn a caller away. */
export type CallerRefusal =
  // A permanent block has no end.
  | { readonly kind: 'blocked'; readonly end?: RecordEnd }
  // The key has been rotated, and its grace period has ended.
  | { readonly kind: 'rotated' }
  | { readonly kind: 'invalid-token'; readonly problem: string }
  // The route requires a customer, and the caller has no record.
  | { readonly kind: 'unknown-customer' }
  // The route requires a customer, but records or signing keys have not been loaded yet.
  | { readonly kind: 'customers-unavailable' }
  // A limit or a block needs the token, but the keys of its issuer have not been loaded yet.
  | { readonly kind: 'issuer-unavailable' }
  // Too many new tokens are waiting for the check of their signature.
  | { readonly kind: 'too-many-tokens' }
  // The client has left while its token waited for a check, so the token may be valid or not.
  | { readonly kind: 'abandoned' }
  // Servers could read the credential differently.
  | { readonly kind: 'ambiguous'; readonly detail: string }
  // A bug has interrupted the search.
  | { readonly kind: 'unidentified' };

/** The remaining time of a refusal without an end. */
const PERMANENT = Number.POSITIVE_INFINITY;

/** A caller about whom nothing is known. */
export const ANONYMOUS: Caller = {
  claims: undefined,
  customer: undefined,
  customerId: undefined,
  isExempt: false,
  refusal: undefined,
};

/** Returns an anonymous caller who is turned away. */
export function refusedCaller(refusal: CallerRefusal): Caller {
  return { ...ANONYMOUS, refusal };
}

/** What the limits of a route need to know about a caller. */
export interface CallerNeeds {
  /** A limit reads the token, if only in shadow mode. */
  readonly readsToken: boolean;
  /** An enforced limit reads the token, so an invalid token is an error. */
  readonly enforcesToken: boolean;
  /** An enforced limit depends on the record of the customer. */
  readonly enforcesCustomer: boolean;
  /** An enforced limit without `onFailure: allow` reads the token. */
  readonly awaitsToken: boolean;
  /** An enforced limit without `onFailure: allow` depends on the record of the customer. */
  readonly awaitsCustomer: boolean;
  /** Callers without the record of a customer are turned away. */
  readonly requiresCustomer: boolean;
  /** The upstream learns who the customer is, so a customer must not pass as unknown. */
  readonly namesCustomer?: boolean;
}

export interface CallersDeps {
  readonly records: Records;
  readonly listedKinds: ListedKinds;
  /** Reads JWTs. It is absent if the configuration has no `jwt`. */
  readonly tokens?: Pick<JwtVerifier, 'read'> | undefined;
  readonly missingClaims?: MissingClaimLog | undefined;
}

/** The record of a customer, and the ID under which it is stored. */
interface FoundCustomer {
  readonly id: string;
  readonly record: Customer;
}

/** Identifies the senders of requests. */
export class Callers {
  readonly #deps: CallersDeps;
  readonly #config: Pick<Config, 'block'>;
  readonly #teams: TeamSearch;
  /**
   * The IDs of the first source that a request has. With all of them, a client could add a
   * credential for its plan.
   */
  readonly #customer: ClientReader;
  /** The names of the headers that can identify a customer. */
  readonly #customerHeaders: readonly string[];
  /** Whether the Authorization header can identify a customer. */
  readonly #hasCustomersInAuthorization: boolean;
  /** Whether a claim of the token can identify a customer. */
  readonly #hasCustomersInToken: boolean;
  /** The clients that the configuration blocks and exempts. */
  readonly #listed: readonly ListedClient[];
  readonly #listedIds: Readonly<Record<'block' | 'exemption', ReadonlySet<string>>>;
  /** Whether `block` or `exempt` names a file of IP addresses. */
  readonly #hasFiles: boolean;
  /** The readers, and the examples of listed clients for which they were created. */
  #cached:
    | { readonly examples: readonly ListedClient[]; readonly readers: ListReaders }
    | undefined;

  constructor(
    config: Pick<Config, 'block' | 'exempt' | 'customers' | 'addressFiles'>,
    deps: CallersDeps,
  ) {
    const { block, exempt, customers = [], addressFiles } = config;
    this.#deps = deps;
    this.#config = config;
    this.#teams = teamSearchOf(customers, deps.records);
    this.#hasFiles = addressFiles.block.length + addressFiles.exempt.length > 0;
    const readers = customers.map((source) => clientReader(source));
    this.#customerHeaders = customers.flatMap((source) =>
      source.kind === 'header' ? [source.name] : [],
    );
    this.#hasCustomersInAuthorization = customers.some(
      (source) => source.kind === 'jwt' || isAuthorization(source),
    );
    this.#customer = (request, identity) => {
      for (const read of readers) {
        const ids = read(request, identity);
        if (ids.length > 0) return ids;
      }
      return [];
    };
    this.#listedIds = {
      block: new Set(block.map(blockId)),
      exemption: new Set(exempt.map(clientId)),
    };
    this.#listed = (['block', 'exemption'] as const).flatMap((kind) =>
      Array.from(this.#listedIds[kind], (client) => ({ kind, client })),
    );
    this.#hasCustomersInToken = customers.some(({ kind }) => kind === 'jwt');
  }

  /**
   * How to find the clients that are blocked or exempt now, in the configuration or by a record.
   */
  get #readers(): ListReaders {
    const { listedKinds } = this.#deps;
    const examples = listedKinds.examples();
    if (this.#cached?.examples !== examples) {
      const readers = listReadersOf(this.#listed, listedKinds, this.#teams);
      this.#cached = { examples, readers };
    }
    return this.#cached.readers;
  }

  /** Whether {@link find} can identify or deny a caller. Otherwise, requests need no search. */
  isNeeded(needs: CallerNeeds): boolean {
    if (needs.requiresCustomer || needs.namesCustomer || this.#hasFiles) return true;

    const { records, tokens } = this.#deps;
    const listed = records.size + this.#listed.length;
    return tokens !== undefined || listed > 0 || this.#dependsOnAuthorization(needs);
  }

  /**
   * Whether some clients are known by their API key, so that other spellings of its header must not
   * be forwarded.
   */
  get hasCredentials(): boolean {
    return this.#readers.hasCredentials;
  }

  /**
   * Identifies the caller. Returns a promise only to verify a new JWT. Throws or rejects only after
   * a bug.
   */
  find(request: LimitedRequest, needs: CallerNeeds): Caller | Promise<Caller> {
    try {
      const token = this.#readToken(request, needs);
      if (!(token instanceof Promise)) return this.#identify(request, token, needs);
      return token.then((read) => this.#identify(request, read, needs)).catch(refuseAmbiguous);
    } catch (error) {
      // Shadow limits never deny requests.
      const isShadow = needs.readsToken && !needs.enforcesToken;
      if (isShadow) return this.find(request, { ...needs, readsToken: false });
      return refuseAmbiguous(error);
    }
  }

  /**
   * Whether `block`, a block or a rotation shuts out the client of a request. Files of addresses
   * are not searched.
   *
   * @throws AmbiguousField
   */
  listsAsBlocked(request: LimitedRequest, identity: Identity): boolean {
    return this.#refusalOfBlocked(this.#readers.blocked, request, identity) !== undefined;
  }

  /** Whether any client is blocked or has a rotated key. Otherwise, no client {@link isRevoked}. */
  get hasRevocations(): boolean {
    return this.#readers.blocked.length > 0;
  }

  /**
   * Whether the client or the team with this ID is shut out: by a rotation, or by a block of
   * itself, its team or a network around it. Only requests are compared with patterns and with
   * files of addresses.
   */
  isRevoked(client: FoundClient): boolean {
    if (typeof client !== 'string') {
      const isRefused = this.#refusalOfKey(client) !== undefined;
      return isRefused || this.isInBlockedTeam(idInUse(client.ids, this.#deps.records));
    }

    if (this.#refusalOfClient(client) !== undefined || this.isInBlockedTeam(client)) return true;
    if (!client.startsWith('ip=')) return false;

    const networks = this.#readers.blockedNetworks(client.slice('ip='.length));
    return networks.some((network) => this.#blockOf(network) !== undefined);
  }

  /**
   * Returns the longest block of an IP address or of a network around it, without reading a
   * request. Files of addresses are not searched.
   */
  blockOfAddress(ip: string): CallerRefusal | undefined {
    const { blocked, blockedNetworks } = this.#readers;
    if (blocked.length === 0) return undefined;

    const clients = [`ip=${ip}`, ...blockedNetworks(ip)];
    return clients.map((client) => this.#blockOf(client)).reduce(longerOf);
  }

  /** Whether the customer with this ID belongs to a blocked team. */
  isInBlockedTeam(client: string): boolean {
    return blockedTeamOf(client, this.#deps.records, this.#config) !== undefined;
  }

  /** @throws AmbiguousField */
  #readToken(request: LimitedRequest, needs: CallerNeeds): JwtResult | Promise<JwtResult> {
    const { tokens } = this.#deps;
    if (this.#dependsOnAuthorization(needs)) {
      checkCredential('authorization', request.header('authorization'));
    }

    if (tokens === undefined) return 'absent';
    const isRead = needs.readsToken || this.#hasCustomersInToken || this.#readers.needsToken;
    if (!isRead) return 'absent';
    return tokens.read(request.header('authorization'), request.clientIp, request);
  }

  /** Whether a client could pass a block or an enforced limit by hiding who it is. */
  #dependsOnAuthorization({ enforcesToken, enforcesCustomer }: CallerNeeds): boolean {
    if (enforcesToken || this.#readers.blocksTokens) return true;
    return enforcesCustomer && this.#hasCustomersInAuthorization;
  }

  #identify(request: LimitedRequest, token: JwtResult, needs: CallerNeeds): Caller {
    const claims = typeof token === 'object' && 'claims' in token ? token.claims : undefined;
    if (claims !== undefined) this.#deps.missingClaims?.observe(claims);

    const hasRecords = this.#deps.records.size > 0;
    const found = hasRecords ? this.#findCustomer(request, { claims }) : undefined;
    const customer = found?.record;
    const customerId = found?.id;

    const identity = { claims, customer };
    const { blocked, exempt } = this.#readers;
    const files = this.#hasFiles ? request.addressFiles : undefined;
    if (files?.blockingFile(request.clientIp, request.receivedIp) !== undefined) {
      const refusal: CallerRefusal = { kind: 'blocked' };
      return { claims, customer, customerId, isExempt: false, refusal };
    }
    const block = this.#refusalOfBlocked(blocked, request, identity);
    if (block !== undefined) {
      return { claims, customer, customerId, isExempt: false, refusal: block };
    }

    const isExempt = files?.isExempt(request.clientIp) || this.#isExempt(exempt, request, identity);
    if (token === 'abandoned') {
      const refusal: CallerRefusal = { kind: 'abandoned' };
      return { claims, customer, customerId, isExempt, refusal };
    }

    const isStranger =
      customer === undefined &&
      (needs.requiresCustomer || this.#mayBeUnloadedCustomer(request, identity, needs));
    const refusal = isStranger ? this.#refusalOfStranger(token) : this.#refusalOf(token, needs);
    const caller = { claims, customer, customerId, isExempt, refusal };
    if (token === 'unavailable') return { ...caller, skipsToken: true };
    if (request.method !== 'OPTIONS') return caller;
    return { ...caller, hasKeyInOptions: this.#hasCustomerHeader(request) };
  }

  /** Whether the upstream would get "unknown" only because records are not loaded yet. */
  #mayBeUnloadedCustomer(request: LimitedRequest, identity: Identity, needs: CallerNeeds): boolean {
    if (!needs.namesCustomer || !this.#deps.records.awaitsFirstSync) return false;
    return this.#customer(request, identity).length > 0;
  }

  #hasCustomerHeader(request: LimitedRequest): boolean {
    return this.#customerHeaders.some((name) => request.header(name));
  }

  /** Returns why the client of a request is shut out, or `undefined` if it is not. */
  #refusalOfBlocked(
    readers: readonly ClientReader[],
    request: LimitedRequest,
    identity: Identity,
  ): CallerRefusal | undefined {
    let refusal: CallerRefusal | undefined;
    for (const read of readers) {
      for (const client of read(request, identity)) {
        refusal = longerOf(refusal, this.#refusalOfClient(client));
        if (refusal !== undefined && remainingMsOf(refusal) === PERMANENT) return refusal;
      }
    }
    return refusal;
  }

  /** During its grace period, a rotated key shares the blocks of the keys that have replaced it. */
  #refusalOfClient(client: FoundClient): CallerRefusal | undefined {
    if (typeof client !== 'string') return this.#refusalOfKey(client);

    const { records } = this.#deps;
    if (records.ofClient('rotation', client) === undefined) return this.#blockOf(client);
    if (isRetired(client, records)) return { kind: 'rotated' };

    const blocks = clientsBlockedWith(client, records).map((each) => this.#blockOf(each));
    return blocks.reduce(longerOf);
  }

  /** A block counts under each ID of a key, but a rotation only under the ID in use. */
  #refusalOfKey({ ids, blockIds }: EncodedKey): CallerRefusal | undefined {
    let refusal = this.#refusalOfClient(idInUse(ids, this.#deps.records));
    for (const id of blockIds) refusal = longerOf(refusal, this.#blockOf(id));
    return refusal;
  }

  /** Returns the refusal of a client that the configuration or a record blocks. */
  #blockOf(client: string): CallerRefusal | undefined {
    if (this.#listedIds.block.has(client)) return { kind: 'blocked' };

    const { records } = this.#deps;
    const block = records.ofClient('block', client);
    if (block === undefined) return undefined;

    const end = records.endOf(block);
    return { kind: 'blocked', ...(end && { end }) };
  }

  /** Explains why a caller is not a known customer. A 401 would make a real customer give up. */
  #refusalOfStranger(token: JwtResult): CallerRefusal {
    if (this.#hasCustomersInToken) {
      if (token === 'unavailable') return { kind: 'customers-unavailable' };
      if (token === 'busy') return { kind: 'too-many-tokens' };
      if (typeof token === 'object' && 'problem' in token) {
        return { kind: 'invalid-token', problem: token.problem };
      }
    }
    const { awaitsFirstSync } = this.#deps.records;
    return { kind: awaitsFirstSync ? 'customers-unavailable' : 'unknown-customer' };
  }

  /** Refuses a JWT that is not known to be valid, if an enforced limit or a block depends on it. */
  #refusalOf(token: JwtResult, needs: CallerNeeds): CallerRefusal | undefined {
    if (token === 'unavailable') {
      const awaitsClaims = needs.awaitsToken || (needs.awaitsCustomer && this.#hasCustomersInToken);
      const matters = awaitsClaims || this.#readers.blocksTokens;
      return matters ? { kind: 'issuer-unavailable' } : undefined;
    }
    if (token === 'busy') {
      return this.#dependsOnAuthorization(needs) ? { kind: 'too-many-tokens' } : undefined;
    }
    if (typeof token !== 'object' || !('problem' in token)) return undefined;

    // A misspelled token could be that of a blocked user, and the application could accept it.
    const matters = token.isMisspelled ? this.#dependsOnAuthorization(needs) : needs.enforcesToken;
    return matters ? { kind: 'invalid-token', problem: token.problem } : undefined;
  }

  /** Returns the first record of a customer that one of the request's IDs has. */
  #findCustomer(request: LimitedRequest, identity: Identity): FoundCustomer | undefined {
    const { records } = this.#deps;
    for (const client of this.#customer(request, identity)) {
      const id = typeof client === 'string' ? client : idInUse(client.ids, records);
      const record = records.ofClient('customer', id);
      if (record !== undefined) return { id, record: records.teams.withInheritedPlan(record) };
    }
    return undefined;
  }

  /** Returns whether the configuration or a record exempts the client of a request. */
  #isExempt(
    readers: readonly ClientReader[],
    request: LimitedRequest,
    identity: Identity,
  ): boolean {
    const { records } = this.#deps;
    for (const read of readers) {
      for (const client of read(request, identity)) {
        if (typeof client !== 'string') {
          if (this.#isExemptKey(client)) return true;
        } else if (this.#listedIds.exemption.has(client) || records.ofClient('exemption', client)) {
          return true;
        }
      }
    }
    return false;
  }

  /** A key keeps the exemption of its usual ID when it gets its plain ID. */
  #isExemptKey({ ids }: EncodedKey): boolean {
    const { records } = this.#deps;
    return [ids[0], idInUse(ids, records)].some(
      (id) => this.#listedIds.exemption.has(id) || records.ofClient('exemption', id) !== undefined,
    );
  }
}

/** An address and its network can both be blocked. The block that ends last counts. */
function longerOf(
  a: CallerRefusal | undefined,
  b: CallerRefusal | undefined,
): CallerRefusal | undefined {
  if (a === undefined || b === undefined) return a ?? b;
  return remainingMsOf(b) > remainingMsOf(a) ? b : a;
}

function remainingMsOf(refusal: CallerRefusal): number {
  return (refusal.kind === 'blocked' ? refusal.end?.remainingMs : undefined) ?? PERMANENT;
}

/** The record of the customer with this key of a limit. */
export function customerWith(
  key: string,
  limit: LimitConfig,
  records: Records,
): Customer | undefined {
  if (records.size === 0) return undefined;

  const client = clientWith(key, limit);
  const customer = client === undefined ? undefined : records.ofClient('customer', client);
  return customer && records.teams.withInheritedPlan(customer);
}

/** Returns the ID of the client that the key of a limit stands for. */
function clientWith(key: string, limit: LimitConfig): string | undefined {
  // The key of another issuer's client, such as `jwt@partner:sub=42`, is already its ID.
  const isId = key.startsWith('jwt@') && key.includes('=');
  const client = parseClient(isId ? key : `${formatPart(limit.key.flat().slice(0, 1))}=${key}`);
  return 'value' in client ? client.value : undefined;
}

function refuseAmbiguous(error: unknown): Caller {
  if (!(error instanceof AmbiguousField)) throw error;
  return refusedCaller({ kind: 'ambiguous', detail: error.message });
}
