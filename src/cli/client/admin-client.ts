/** Sends requests to the admin listener of a running instance, for commands. */
import type { Agent, ClientRequest, IncomingMessage } from 'node:http';
import type { Timer } from '../../base/clock.ts';
import { systemClock } from '../../base/clock.ts';
import { codeOf, reasonOf } from '../../base/errors.ts';
import { printable } from '../../base/text/printable.ts';
import { withHint } from '../../config/config-errors.ts';
import { readToken } from '../../config/secrets/secrets.ts';
import type { AdminListener } from './admin-listener.ts';

/** Less than container runtimes wait for a health check. */
const TIMEOUT_MS = 3_000;
/** An instance responds to a change when it is saved, or after 8 s. */
const CHANGE_TIMEOUT_MS = 10_000;
/** A busy instance serves its clients while it sorts the records for their first page. */
export const PAGE_TIMEOUT_MS = 10_000;
/**
 * The connections that a command opens at the same time. An instance allows 128 for each IP
 * address, which leaves room for a second command and a health check.
 */
const MAX_CONNECTIONS = 60;
/** A page of 1,000 records with long strings has several MiB. */
const MAX_BODY_MIB = 64;
const MIB = 1024 * 1024;
const MAX_DETAIL_CHARACTERS = 300;
/** Matches the codes with which Node.js rejects a certificate. */
const CERTIFICATE_ERROR = /CERT|UNABLE_TO_VERIFY/;

/** The agents by the name of their module. They make requests wait for a free connection. */
const agents = new Map<string, Agent>();

/** An error response of the admin API. */
export class AdminResponseError extends Error {
  readonly status: number;
  /** The error without its hint, if the body is a problem document. */
  readonly detail: string | undefined;

  constructor(url: string, status: number, body: string) {
    super(`${url} responded with ${status}${problemDetail(body)}`);
    this.status = status;
    this.detail = problemIn(body)?.detail;
  }
}

/**
 * Requests a path with the token in `SLUICE_ADMIN_TOKEN`, and returns the JSON of the response.
 * @throws Error with a message of one line if there is no successful response
 */
export async function callAdmin(
  admin: AdminListener,
  path: string,
  options?: CallOptions,
): Promise<unknown> {
  const { url } = admin;
  const token = tokenFromEnv();
  const { status, body } = await getAdmin(admin, path, token, options);
  if (status !== 200) throw errorOf(url, token, status, body);

  let response: unknown;
  try {
    response = JSON.parse(body);
  } catch {
    throw new Error(`${url} is not the admin listener of Sluice: invalid JSON`);
  }
  if (options?.field === undefined || hasField(response, options.field)) return response;
  throw new Error(`${url} is not the admin listener of Sluice (check --admin)`);
}

/**
 * Requests a path like {@link callAdmin}, and yields the pieces of a response of any length.
 * @param silenceMs how long the instance may send nothing
 * @throws Error with a message of one line if the response is not successful, or is aborted
 */
export async function* streamAdmin(
  admin: AdminListener,
  path: string,
  silenceMs: number,
): AsyncGenerator<Buffer> {
  const url = admin.url + path;
  const token = tokenFromEnv();
  const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
  const sent = startRequest(admin, path, token, {}, resolve).on('error', reject);
  sent.setTimeout(silenceMs, () => sent.destroy(new Error(`no response within ${silenceMs} ms`)));
  sent.end();

  const response = await promise.catch((error: unknown) => {
    throw new Error(`${url} ${describeFailure(error)}`, { cause: error });
  });
  const status = response.statusCode ?? 0;
  if (status !== 200) throw errorOf(admin.url, token, status, await readBody(response));

  try {
    yield* response;
  } catch (error) {
    const message = `${url} has aborted its response (see the log of Sluice, and try again)`;
    throw new Error(message, { cause: error });
  }
}

/** Returns the error for a response that is not successful. */
function errorOf(url: string, token: string | undefined, status: number, body: string): Error {
  if (status === 401) return new Error(`${url} ${describeRefusal(token, body)}`);
  return new AdminResponseError(url, status, body);
}

/** Returns the end of a sentence about a URL that has responded with a 401. */
function describeRefusal(token: string | undefined, body: string): string {
  // The usual hint shows how to send the header, which does not help the user of a command.
  const hint = problemIn(body)?.hint;
  if (typeof hint === 'string' && !hint.startsWith('send it as ')) {
    return `responded with 401${problemDetail(body)}`;
  }

  if (token === undefined) return 'requires a token: set SLUICE_ADMIN_TOKEN';
  return (
    'refused the token in SLUICE_ADMIN_TOKEN ' +
    '(use a current token from its setting admin.token or admin.tokens)'
  );
}

function hasField(value: unknown, field: string): boolean {
  return typeof value === 'object' && value !== null && field in value;
}

/**
 * Returns the token in `SLUICE_ADMIN_TOKEN`, without the line ending that a file may have left.
 * @throws Error if no instance could accept the token
 */
function tokenFromEnv(): string | undefined {
  const written = process.env['SLUICE_ADMIN_TOKEN']?.trim();
  if (!written) return undefined;

  const token = readToken(written);
  if ('value' in token) return token.value;
  throw new Error(`SLUICE_ADMIN_TOKEN: ${withHint(token.error.message, token.error.hint)}`);
}

/**
 * Returns the clients on all pages of a list, such as `/v1/blocked` or `/v1/customers`.
 * @throws Error with a message of one line if a page cannot be read
 */
export async function listClients<Client>(admin: AdminListener, path: string): Promise<Client[]> {
  const pages: (readonly Client[])[] = [];
  let after: string | undefined;
  do {
    const separator = path.includes('?') ? '&' : '?';
    const query = after === undefined ? '' : `${separator}after=${encodeURIComponent(after)}`;
    const options = { timeoutMs: PAGE_TIMEOUT_MS, field: 'clients' };
    const response = await callAdmin(admin, path + query, options);
    const { clients, next } = response as Page<Client>;
    pages.push(clients);
    after = next;
  } while (after !== undefined);
  return pages.flat();
}

/** One response of a list of records. */
interface Page<Client> {
  readonly clients: readonly Client[];
  readonly next?: string;
}

/** Prints the warning of an instance about a change that it has stored. */
export function printWarning(response: unknown): void {
  if (typeof response !== 'object' || response === null || !('warning' in response)) return;
  process.stderr.write(`sluice: warning: ${printable(String(response.warning))}\n`);
}

interface CallOptions {
  /** The default is GET. */
  readonly method?: 'POST' | 'PUT' | 'PATCH' | 'DELETE' | undefined;
  readonly body?: object | undefined;
  /** Replaces the default time to wait for the response. */
  readonly timeoutMs?: number;
  /** A field that Sluice always sends. A response without it comes from another service. */
  readonly field?: string;
}

/**
 * Sends a request on a connection of its own. Rejects with an Error of one line if there is no
 * response in time: by default within 3 s, or 10 s for a change or a search. Callers may start any
 * number of requests together, because the wait for a connection does not count.
 */
export async function getAdmin(
  admin: AdminListener,
  path: string,
  token?: string,
  { method, body, timeoutMs = method ? CHANGE_TIMEOUT_MS : TIMEOUT_MS }: CallOptions = {},
): Promise<{ readonly status: number; readonly body: string }> {
  const url = admin.url + path;
  const { promise, resolve, reject } = Promise.withResolvers<{ status: number; body: string }>();
  const sent = startRequest(admin, path, token, { method, body }, (response) => {
    readBody(response).then((body) => resolve({ status: response.statusCode ?? 0, body }), reject);
  });
  sent.on('error', reject);
  let late: Timer | undefined;
  sent.once('socket', () => {
    const giveUp = () => sent.destroy(new Error(`no response within ${timeoutMs} ms`));
    late = systemClock.after(timeoutMs, giveUp);
  });
  sent.on('close', () => late?.cancel());
  sent.end(body && JSON.stringify(body));

  try {
    return await promise;
  } catch (error) {
    throw new Error(`${url} ${describeFailure(error)}`, { cause: error });
  }
}

/** Opens a connection for one request. The caller sends the body, and ends the request. */
function startRequest(
  admin: AdminListener,
  path: string,
  token: string | undefined,
  { method, body }: CallOptions,
  onResponse: (response: IncomingMessage) => void,
): ClientRequest {
  const url = admin.url + path;
  const headers: Record<string, string> = { host: admin.host, connection: 'close' };
  if (token !== undefined) headers['authorization'] = `Bearer ${token}`;
  if (body !== undefined) headers['content-type'] = 'application/json';

  // Only a command that needs TLS takes the time to load it.
  const moduleName = url.startsWith('https:') ? 'node:https' : 'node:http';
  const { Agent, request } = process.getBuiltinModule(moduleName);
  const agent = agents.get(moduleName) ?? new Agent({ maxSockets: MAX_CONNECTIONS });
  agents.set(moduleName, agent);

  // The request carries a token, so NODE_TLS_REJECT_UNAUTHORIZED must not turn off verification.
  return request(url, { method, headers, agent, rejectUnauthorized: true }, onResponse);
}

/** Returns the end of a sentence about a URL whose request has failed. */
function describeFailure(error: unknown): string {
  const reason = reasonOf(error);
  if (error instanceof RangeError) return `cannot be read: ${reason}`;
  if (reason.includes('wrong version number')) return 'does not use TLS (use http://)';
  if (!CERTIFICATE_ERROR.test(codeOf(error) ?? '')) return `cannot be reached: ${reason}`;
  return (
    `has a certificate that cannot be verified: ${reason} ` +
    '(check the host name; to trust a private authority, set NODE_EXTRA_CA_CERTS to its PEM file)'
  );
}

/** @throws RangeError if the body is too large */
async function readBody(response: AsyncIterable<Buffer>): Promise<string> {
  const pieces: Buffer[] = [];
  let bytes = 0;
  for await (const piece of response) {
    bytes += piece.length;
    if (bytes > MAX_BODY_MIB * MIB) {
      throw new RangeError(`the response is larger than ${MAX_BODY_MIB} MiB`);
    }
    pieces.push(piece);
  }
  return Buffer.concat(pieces).toString();
}

/**
 * The end of an error message about a response: `: detail (hint)`, or nothing if the body is not a
 * problem document.
 */
export function problemDetail(body: string): string {
  const problem = problemIn(body);
  if (problem === undefined) return '';

  const { detail, hint } = problem;
  const text = typeof hint === 'string' ? `${detail} (${hint})` : detail;
  return `: ${text.replaceAll(/\s+/g, ' ').slice(0, MAX_DETAIL_CHARACTERS)}`;
}

function problemIn(body: string): { readonly detail: string; readonly hint: unknown } | undefined {
  try {
    const { detail, hint } = JSON.parse(body) as { detail?: unknown; hint?: unknown };
    return typeof detail === 'string' ? { detail, hint } : undefined;
  } catch {
    return undefined;
  }
}
