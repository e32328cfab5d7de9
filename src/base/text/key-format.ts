/** The parts of the format of keys that both the configuration and the request path must know. */

/** Matches the hash that stands for a secret or long value: 16 bytes of SHA-256 in base64url. */
export const HASHED = /^sha256=[\w-]{22}$/;

/** Matches the scheme `Bearer`, also if its space is percent-encoded. */
export const BEARER = /^Bearer(?: |%20)+/i;

/**
 * Matches each character that a value in a key contains only percent-encoded: the separators of
 * keys, and all but printable ASCII.
 */
export const ENCODED_IN_KEYS = /[^!-~]|[,=%]/gu;
