/** Paths that are expensive to read, and a gateway with rules that read them. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';

/** Each function puts padding into a path that has as many readings as Sluice considers. */
export const LONG_PATHS: readonly ((padding: string) => string)[] = [
  (padding) => `/x${padding}/a.php/b.php/c.php/d.php/e.php/f.php/x%2Fy.a.b.c.d.e.f`,
  (padding) => `/x${padding}${'.a'.repeat(40)}`,
  (padding) => `${'/a.php'.repeat(12)}/x${padding}%2Fy.a.b.c.d`,
];

/** The bytes of U+FDFA, which becomes 18 characters when it is folded. */
export const LIGATURE = '\xef\xb7\xba';

/** Starts a gateway with one route, which denies the requests that fit any of the conditions. */
export async function startWithRules(conditions: readonly object[]) {
  const resources = new AsyncDisposableStack();
  // The gateway escapes raw bytes, so the upstream gets up to three times the default size.
  const upstream = resources.use(
    createServer({ maxHeaderSize: 65_536 }, (_request, response) => response.end()),
  );
  await once(upstream.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(upstream.address() as AddressInfo).port}`;

  const limits = Object.fromEntries(conditions.map((match, i) => [`r${i}`, { match, deny: true }]));
  const config = {
    log: { access: 'off' },
    upstreams: { app: { servers: [url] } },
    routes: [{ match: { path: '/{id}/*' }, upstream: 'app', limits: Object.keys(limits) }],
    limits,
  };
  const { port } = resources.use(await startInProcess(config));

  return {
    statusOf: async (path: string, headers: Record<string, string> = {}) =>
      (await request({ port, path, headers })).status,
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  };
}

/** Returns conditions on a source that no padded request fits. */
export function rulesOn(source: string, count: number): object[] {
  const prefix = source === 'path' ? '/' : '';
  return Array.from({ length: count }, (_, i) => ({ [source]: `${prefix}closed-${i}*` }));
}
