/** The settings that the library adds to options and to files, before it validates them. */

/** The gateway's timeout of 250 ms is too short for an event loop that is busy with other work. */
export const REDIS_DEFAULTS = { timeout: '500ms' } as const;

/**
 * Returns a route with all limits, so that the settings are valid for a gateway. Its path has each
 * segment that a limit names. Applications give the values of these segments as keys.
 *
 * @param written contains the settings of the limits, in any notation
 */
export function routeWithLimits(names: readonly string[], written: string): object {
  const segments = Array.from(written.matchAll(/\bparam: *([\w-]+)/g), ([, name]) => `{${name}}`);
  const path = `/${[...new Set(segments), '*'].join('/')}`;
  return { match: { path }, respond: {}, limits: names };
}
