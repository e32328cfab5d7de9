/**
 * Constants and functions of `node:http`. An import by name would read all exports of that module,
 * including WebSocket, and therefore load fetch: 35 ms of CPU time at each start.
 */
export const { Agent, METHODS, request, createServer, STATUS_CODES } =
  process.getBuiltinModule('node:http');

/** The methods that limits count separately. Those of Node.js lack LIST, which Vault uses. */
export const KNOWN_METHODS: ReadonlySet<string> = new Set([...METHODS, 'QUERY', 'LIST']);

/**
 * Whether requests with this method are forwarded. Not with lower-case letters, because some
 * frameworks read `post` as `POST`, past its limit. CONNECT and PRI (HTTP/2) mean something else.
 */
export function isForwardable(method: string): boolean {
  if (KNOWN_METHODS.has(method)) return method !== 'CONNECT';
  return method !== 'PRI' && /^[A-Z][A-Z0-9_-]{0,31}$/.test(method);
}
