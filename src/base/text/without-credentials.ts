/** Keeps the secrets of URLs out of messages and logs. */

/**
 * Hides `user:password` and the query of a URL behind `***`, even if the URL is malformed. Call it
 * wherever a URL that can have either is shown, but never before a comparison.
 */
export function withoutCredentials(text: string): string {
  const scheme = /^[a-z][a-z0-9+.-]*:\/\//i.exec(text)?.[0] ?? '';
  const rest = text.slice(scheme.length);

  // Either the password contains a `?`, or the query contains an `@`. No part is safe to show.
  const queryAt = rest.indexOf('?');
  if (queryAt !== -1 && rest.includes('@', queryAt)) return `${scheme}***`;

  return scheme + rest.replace(/^.*@/s, '***@').replace(/\?.+/s, '?***');
}
