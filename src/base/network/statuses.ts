/** HTTP status codes, with their names from RFC 9110, section 15. */

export const CONTINUE = 100;
export const SWITCHING_PROTOCOLS = 101;
export const NO_CONTENT = 204;
export const NOT_MODIFIED = 304;
export const PERMANENT_REDIRECT = 308;
export const BAD_REQUEST = 400;
export const UNAUTHORIZED = 401;
export const FORBIDDEN = 403;
export const NOT_FOUND = 404;
export const CONFLICT = 409;
export const MISDIRECTED_REQUEST = 421;
export const UNPROCESSABLE_CONTENT = 422;
/** The status of a throttled request (RFC 6585, section 4). */
export const TOO_MANY_REQUESTS = 429;
export const INTERNAL_SERVER_ERROR = 500;
export const BAD_GATEWAY = 502;
export const SERVICE_UNAVAILABLE = 503;

// The borders of the classes 1xx to 5xx, for comparisons with a range of statuses.
export const FIRST_INFORMATIONAL = 100;
export const FIRST_SUCCESSFUL = 200;
export const FIRST_REDIRECTION = 300;
export const FIRST_CLIENT_ERROR = 400;
export const FIRST_SERVER_ERROR = 500;
export const LAST_SERVER_ERROR = 599;

/** Whether another response follows a response with this status, as after `100 Continue`. */
export function isInformational(status: number): boolean {
  return status < FIRST_SUCCESSFUL;
}

/** Whether a final response ends with its header, whatever its fields say (RFC 9112, 6.3). */
export function isBodiless(status: number, requestMethod: string): boolean {
  return status === NO_CONTENT || status === NOT_MODIFIED || requestMethod === 'HEAD';
}
