/** Matches patterns of routes one at a time, as a reference for the index. */

/** Whether `pattern` (lower case; undefined = any) matches `host` (lower case, without port). */
export function matchesHost(pattern: string | undefined, host: string): boolean {
  if (pattern === undefined) return true;
  if (!pattern.startsWith('*.')) return host === pattern;
  return host.length > pattern.length - 1 && host.endsWith(pattern.slice(1));
}

/**
 * Whether every host that `inner` matches is matched by `outer` too. Lower case; undefined = any.
 */
export function hostCovers(outer: string | undefined, inner: string | undefined): boolean {
  if (outer === undefined) return true;
  if (inner === undefined) return false;
  if (!inner.startsWith('*.')) return matchesHost(outer, inner);
  return outer.startsWith('*.') && (inner === outer || inner.endsWith(outer.slice(1)));
}

/** Whether `pattern` (undefined = any) matches `path` (normalized). */
export function matchesPath(pattern: string | undefined, path: string): boolean {
  if (pattern === undefined || pattern === '/*') return true;
  const prefix = pattern.replace(/\/?\*$/, '');
  const escaped = prefix.replace(/[.*+?^$()|[\]\\]/g, '\\$&').replace(/\{[\w-]*\}/g, '[^/]+');
  return new RegExp(`^${escaped}${endOf(pattern)}`).test(path);
}

/** Returns the regular expression for what may follow the prefix of a path pattern. */
function endOf(pattern: string): string {
  if (pattern.endsWith('/*')) return '(?:/.*)?$';
  return pattern.endsWith('*') ? '' : '$';
}

/** Whether every path that `inner` matches is matched by `outer` too. Undefined = any. */
export function pathCovers(outer: string | undefined, inner: string | undefined): boolean {
  if (outer === undefined || outer === '/*') return true;
  if (inner === undefined || inner === '/*') return false;
  if (!inner.endsWith('*')) return matchesPath(outer, inner);
  // `z` occurs in no pattern, so it represents any text after `/x*`.
  return (
    outer.endsWith('*') &&
    matchesPath(outer, inner.endsWith('/*') ? inner.slice(0, -2) : inner.replace('*', 'z'))
  );
}
