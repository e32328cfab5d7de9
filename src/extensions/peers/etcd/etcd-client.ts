/**
 * A small client of etcd, in which instances register for discovery. It uses the JSON API over
 * `node:http`, because gRPC would add 37 packages for a few calls.
 */
import assert from 'node:assert/strict';
import type { Agent, ClientRequest } from 'node:http';
import { Agent as TlsAgent } from 'node:https';
import { text } from 'node:stream/consumers';
import type { Clock } from '../../../base/clock.ts';
import { afterTimeout } from '../../../base/clock.ts';
import type { ErrorCode, FailureKind } from '../../../base/errors.ts';
import { reasonOf, StoreError } from '../../../base/errors.ts';
import { Agent as PlainAgent, request } from '../../../base/network/http.ts';
import { StoreLookups } from '../../../base/network/store-lookups.ts';
import { mayBeRejectedCertificate } from '../../../base/vocabulary/store-errors.ts';
import { expiredOn } from '../../../config/certificates/pem-files.ts';

/** Endpoints, credentials and TLS settings. */
export interface EtcdAccess {
  /** `http://host:port` or `https://host:port`, at least one; members of one cluster. */
  readonly endpoints: readonly string[];
  readonly username: string | undefined;
  readonly password: string | undefined;
  /** For `https://`, as PEM texts. Without `ca`, the well-known authorities are trusted. */
  readonly tls:
    | {
        readonly ca: string | undefined;
        readonly cert: string | undefined;
        readonly key: string | undefined;
        /** The name in the certificate, if it is not the endpoint's host. */
        readonly servername: string | undefined;
      }
    | undefined;
}

/** The settings and dependencies of {@link EtcdClient}. */
export interface EtcdClientOptions {
  readonly access: EtcdAccess;
  readonly clock: Clock;
  /**
   * The timeout of each request in milliseconds. The default lets two endpoints hang before a lease
   * of 5 s expires.
   */
  readonly timeoutMs?: number;
  /** Is called when a call fails. */
  readonly onFailure?: () => void;
}

/**
 * What Sluice reads of replies. etcd omits fields that are empty, and sends 64-bit integers as
 * text.
 */
interface Reply {
  readonly ID?: string;
  readonly TTL?: string;
  readonly token?: string;
  readonly kvs?: readonly { readonly key: string; readonly lease?: string }[];
}

/** The connections to one endpoint. */
interface Session {
  readonly endpoint: string;
  readonly agent: Agent;
}

/**
 * Timeout of a password check, milliseconds. etcd needs some 60 ms of CPU for each, so a short
 * timeout would keep a busy etcd busy with repeated checks.
 */
const PASSWORD_TIMEOUT_MS = 3_000;
const DEFAULT_TIMEOUT_MS = 750;
const MS_PER_SECOND = 1_000;

/**
 * The calls that Sluice needs, through etcd's JSON API. Each may be executed twice without harm.
 * Therefore, a call whose connection or token has become invalid is sent again, to the next
 * endpoint. After a timeout, the next call uses the next endpoint. In the first pass through the IP
 * addresses of a name, a call is also sent again after a timeout.
 *
 * All methods throw StoreError: SLUICE_STORE_TIMEOUT, _CONNECTION or _REPLY, with a message that
 * begins with `etcd: `.
 */
export class EtcdClient {
  #access: EtcdAccess;
  readonly #clock: Clock;
  readonly #lookups: StoreLookups;
  readonly #timeoutMs: number;
  readonly #onFailure: (() => void) | undefined;
  #session: Session | undefined;
  #sessionCount = 0;
  /** The result of the password check. The token is valid for all endpoints. */
  #authToken: Promise<string | undefined> | undefined;

  constructor({ access, clock, timeoutMs = DEFAULT_TIMEOUT_MS, onFailure }: EtcdClientOptions) {
    this.#access = access;
    this.#clock = clock;
    this.#lookups = new StoreLookups(clock);
    this.#timeoutMs = timeoutMs;
    this.#onFailure = onFailure;
  }

  /**
   * Returns all keys that begin with `prefix`, each with the ID of its lease. The result is what a
   * majority of etcd's members has now.
   */
  async read(prefix: string): Promise<ReadonlyMap<string, string | undefined>> {
    // The range ends before the first key that is greater than all keys with the prefix.
    const end = Buffer.from(prefix);
    end.writeUInt8(end.readUInt8(end.length - 1) + 1, end.length - 1);

    const { kvs = [] } = await this.#call('kv/range', {
      key: base64(prefix),
      range_end: end.toString('base64'),
    });
    return new Map(kvs.map(({ key, lease }) => [Buffer.from(key, 'base64').toString(), lease]));
  }

  /** Creates a key without a value, or attaches it to another lease. */
  async put(key: string, lease: string): Promise<void> {
    await this.#call('kv/put', { key: base64(key), lease });
  }

  /**
   * Grants a lease, and returns its id. etcd counts whole seconds, and may grant more than
   * requested.
   */
  async grant(ttlMs: number): Promise<string> {
    const { ID = '' } = await this.#call('lease/grant', { TTL: Math.ceil(ttlMs / MS_PER_SECOND) });
    return ID;
  }

  /** Renews a lease. Returns false if it does not exist. */
  async keepAlive(lease: string): Promise<boolean> {
    const { TTL } = await this.#call('lease/keepalive', { ID: lease });
    return Number(TTL ?? 0) > 0;
  }

  /** Ends a lease, and deletes its keys. */
  async revoke(lease: string): Promise<void> {
    await this.#call('lease/revoke', { ID: lease });
  }

  /** Makes further calls with other credentials, at the same endpoint. Calls in flight finish. */
  useCredentials(access: EtcdAccess): void {
    const previous = this.#session;
    this.#access = access;
    this.#authToken = undefined;
    if (previous === undefined) return;

    this.#session = this.#createSession(previous.endpoint);
    this.#clock.after(PASSWORD_TIMEOUT_MS + this.#timeoutMs, () => previous.agent.destroy());
  }

  /** Closes the connections. A later call connects again, to the next endpoint. */
  close(): void {
    this.#session?.agent.destroy();
    this.#session = undefined;
  }

  /**
   * Calls a method of etcd. After errors of the connection, it tries the endpoints one after
   * another.
   */
  async #call(method: string, body: object): Promise<Reply> {
    for (let attempts = 1; ; attempts++) {
      const session = this.#connect();
      try {
        return await this.#send(session, method, body, await this.#authenticate(session));
      } catch (error) {
        const reason =
          error instanceof StoreError ? error : failure('SLUICE_STORE_CONNECTION', reasonOf(error));
        const mayRetryImmediately = reason.code !== 'SLUICE_STORE_REPLY' && this.#leave(session);
        // etcd 3.5 closes the connection if the token is invalid (etcd#20332).
        if (reason.code === 'SLUICE_STORE_CONNECTION') this.#authToken = undefined;
        if (mayRetryImmediately) continue;
        if (reason.code === 'SLUICE_STORE_CONNECTION' && attempts <= this.#access.endpoints.length)
          continue;

        this.#onFailure?.();
        throw this.#blameExpiredCertificate(reason);
      }
    }
  }

  /**
   * Closes a session that has failed, unless it has been replaced. The name of an endpoint can
   * stand for all members, so its next session starts with another IP address. Returns whether to
   * try that address immediately.
   */
  #leave(session: Session): boolean {
    if (session !== this.#session) return false;

    this.close();
    const order = this.#lookups.orderOf(session.endpoint);
    return order.skip() && order.mayRetryImmediately;
  }

  /** A server that rejects an expired certificate often closes the connection without a reason. */
  #blameExpiredCertificate(error: StoreError): StoreError {
    const cert = this.#access.tls?.cert;
    if (cert === undefined || !mayBeRejectedCertificate(error.kind)) return error;

    const date = expiredOn(cert, this.#clock.now());
    if (date === undefined) return error;
    const message = `client certificate expired on ${date}: renew etcd.tls.cert`;
    return new StoreError(error.code, message, { store: 'etcd', kind: error.kind });
  }

  #connect(): Session {
    if (this.#session === undefined) {
      const { endpoints } = this.#access;
      const endpoint = endpoints[this.#sessionCount % endpoints.length];
      assert(endpoint !== undefined, 'etcd has at least one endpoint');
      this.#sessionCount++;
      this.#session = this.#createSession(endpoint);
    }
    return this.#session;
  }

  #createSession(endpoint: string): Session {
    const agent = endpoint.startsWith('https:')
      ? new TlsAgent({ ...this.#access.tls, keepAlive: true })
      : new PlainAgent({ keepAlive: true });
    return { endpoint, agent };
  }

  #authenticate(session: Session): Promise<string | undefined> {
    const { username: name, password } = this.#access;
    if (name === undefined) return Promise.resolve(undefined);

    this.#authToken ??= this.#send(
      session,
      'auth/authenticate',
      { name, password },
      undefined,
      PASSWORD_TIMEOUT_MS,
    ).then(
      ({ token }) => token,
      (error: unknown) => {
        // Users may be configured here before authentication is enabled in etcd.
        if (error instanceof StoreError && error.kind === 'authentication-disabled') {
          return undefined;
        }
        this.#authToken = undefined;
        throw error;
      },
    );
    return this.#authToken;
  }

  #send(
    { endpoint, agent }: Session,
    method: string,
    body: object,
    token?: string,
    ms = this.#timeoutMs,
  ): Promise<Reply> {
    return new Promise((resolve, reject) => {
      const headers = token === undefined ? {} : { authorization: token };
      const lookup = this.#lookups.forAttempt(endpoint, () => !sent.destroyed);
      const sent: ClientRequest = request(
        `${endpoint}/v3/${method}`,
        { method: 'POST', agent, headers, lookup },
        (response) => {
          text(response).then(parseReply).then(resolve, reject);
        },
      );
      const timer = afterTimeout(this.#clock, ms, () => {
        reject(new StoreError('SLUICE_STORE_TIMEOUT', 'no reply', { store: 'etcd' }));
        sent.destroy();
      });
      sent.on('error', reject);
      sent.on('close', () => timer.cancel());
      sent.end(JSON.stringify(body));
    });
  }
}

function base64(text: string): string {
  return Buffer.from(text).toString('base64');
}

/** What errors of etcd, TLS and sockets mean for the operator. */
const MEANINGS: readonly (readonly [pattern: RegExp, meaning: string, kind?: FailureKind])[] = [
  [/authentication is not enabled/, 'authentication is not enabled', 'authentication-disabled'],
  [/authentication failed/, 'wrong username or password: check etcd.username and etcd.password'],
  [/user name is empty/, 'username and password required: set etcd.username and etcd.password'],
  [
    /permission denied/,
    'missing permission for the keys: grant readwrite on the prefix <etcd.keyPrefix>/',
  ],
  [/no leader|leader changed/, 'cluster has no leader'],
  [
    /database space exceeded/,
    'database full (NOSPACE): compact and defragment it, then disarm the alarm',
  ],
  [
    /self-signed certificate|unable to (?:get|verify)/,
    'certificate not trusted: set etcd.tls.ca to the root CA certificate',
  ],
  [/Hostname\/IP does not match/, 'certificate is for another host name: set etcd.tls.servername'],
  [
    /socket hang up|ECONNRESET|wrong version number|before secure TLS/,
    'connection closed: check whether etcd uses http:// or https://',
    'connection-closed',
  ],
  [
    /alert.*certificate|certificate required/i,
    'client certificate missing or not accepted: check etcd.tls.cert',
    'client-certificate',
  ],
  [
    /^CommonName/,
    'client certificate has a common name, which etcd rejects when ' +
      'authentication is enabled: use a certificate without a common name',
  ],
  [
    /^connection (?:error|closed)/,
    'etcd rejects its own certificate: issue one that is also valid for clientAuth',
  ],
  [
    /^(?:404 page )?not found/i,
    'JSON API disabled: set enable-grpc-gateway: true in the configuration of etcd',
  ],
];

/** Matches the errors after which a call needs a new authentication token. */
const TOKEN_INVALID = /invalid auth token|user name is empty|auth store is old/;

function failure(code: ErrorCode, reason: string): StoreError {
  const known = MEANINGS.find(([pattern]) => pattern.test(reason));
  if (known !== undefined) {
    const [, meaning, kind] = known;
    return new StoreError(code, meaning, { store: 'etcd', kind });
  }

  const kind = /connection closed|EPIPE/.test(reason) ? 'connection-closed' : 'other';
  return new StoreError(code, reason, { store: 'etcd', kind });
}

/** gRPC's status UNAVAILABLE means that a member is stopping, or has lost the other members. */
const UNAVAILABLE = 14;

/**
 * Parses the body of a response from etcd.
 *
 * @throws StoreError if the response is an error, or not from etcd
 */
function parseReply(body: string): Reply {
  let json: Partial<Record<'header' | 'result' | 'error' | 'message' | 'code', unknown>>;
  try {
    json = Object(JSON.parse(body));
  } catch {
    json = { message: MEANINGS.some(([pattern]) => pattern.test(body)) ? body : undefined };
  }

  // Replies of streams are wrapped.
  const reply = Object(json.result ?? json);
  if ('header' in reply) return reply;

  const { message, code, grpc_code = code } = { ...json, ...Object(json.error) };
  const reason = String(message ?? '').replace(/^etcdserver: /, '');
  const isWorthRetrying = grpc_code === UNAVAILABLE || TOKEN_INVALID.test(reason);
  const errorCode = isWorthRetrying ? 'SLUICE_STORE_CONNECTION' : 'SLUICE_STORE_REPLY';
  if (message !== undefined) throw failure(errorCode, reason);
  throw new StoreError(errorCode, 'not an etcd server: check etcd.endpoints', { store: 'etcd' });
}
