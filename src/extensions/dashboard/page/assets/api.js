/** Sends requests to the admin API. Returns JSON, or throws an Error with a one-line message. */

/** An instance that answers nothing for this long counts as unreachable. */
const TIMEOUT_MS = 10_000;
const WAITS_FOR_STORE =
  'the instance is running, but has not answered in time (it may be waiting for Redis or a peer)';

const BAD_REQUEST = 400;
/** The status of a response to a token that is missing or wrong. */
export const UNAUTHORIZED = 401;
/** Replaces the advice of the admin API, which is meant for scripts. */
const LOGGED_OUT = { detail: 'the login is no longer valid', hint: 'reload the page to log in' };

/** The number of responses so far, including errors. */
let responses = 0;

/** The instance has not answered, or its answer broke off. */
export class NoResponse extends Error {}

/** An error response of the admin API. */
export class ApiError extends Error {
  /**
   * @param {number} status
   * @param {{ readonly detail?: string, readonly hint?: string }} problem
   */
  constructor(status, { detail = `unexpected status ${status}`, hint }) {
    super(hint === undefined ? detail : `${detail} (${hint})`);
    this.status = status;
    this.detail = detail;
  }
}

/**
 * @param {string} path
 * @param {object} [body] sent as JSON
 * @param {string} [method]
 * @returns {Promise<unknown>}
 */
export async function callApi(path, body, method = body === undefined ? 'GET' : 'POST') {
  // With this header, a wrong token gets a 401 that does not open the browser's login dialog. The
  // request would wait for that dialog until its timeout, which looks like an outage.
  const headers = new Headers({ 'x-requested-with': 'fetch' });
  if (body !== undefined) headers.set('content-type', 'application/json');
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const responsesBefore = responses;
  let response;
  let result;
  try {
    // Another proxy may add a prefix. Not relative, because browsers reject URLs with credentials.
    response = await fetch(location.origin + location.pathname + path.slice(1), {
      method,
      signal,
      headers,
      body: body === undefined ? null : JSON.stringify(body),
    });
    result = await readJson(response);
  } catch {
    const answersOthers = signal.aborted && responses > responsesBefore;
    throw new NoResponse(answersOthers ? WAITS_FOR_STORE : 'the instance is unreachable');
  }
  responses++;
  if (response.ok) return result;
  throw new ApiError(response.status, response.status === UNAUTHORIZED ? LOGGED_OUT : result);
}

/**
 * Returns whether a request was invalid, so that a repetition would fail, too.
 * @param {unknown} reason
 */
export function isInvalidRequest(reason) {
  return reason instanceof ApiError && reason.status === BAD_REQUEST;
}

/**
 * Returns the message of anything that was thrown.
 * @param {unknown} reason
 */
export function messageOf(reason) {
  return reason instanceof Error ? reason.message : String(reason);
}

/**
 * Returns the body, or an empty object if it is not JSON, like the error page of another proxy.
 * Throws if the body breaks off or does not arrive in time.
 * @param {Response} response
 */
async function readJson(response) {
  try {
    return await response.json();
  } catch (error) {
    if (error instanceof SyntaxError) return {};
    throw error;
  }
}
