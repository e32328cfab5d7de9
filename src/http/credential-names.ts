/**
 * The headers and cookies that identify a client. Other spellings of these names, such as
 * `X_Api_Key` for `X-Api-Key`, are not forwarded, because some servers treat them as equal.
 */
export interface CredentialNames {
  /** The names of the headers, in lower case. */
  readonly headers: readonly string[];
  readonly cookies: readonly string[];
}
