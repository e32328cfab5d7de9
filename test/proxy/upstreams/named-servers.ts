/** Shows which server of an upstream gets a request. */
import type { TestContext } from 'node:test';
import type { UpstreamConfig } from '../../../src/config/config.ts';
import { rawRequest } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';

export const HEADER: UpstreamConfig['sticky'] = [{ kind: 'header', name: 'x-user' }];

/**
 * A gateway with servers that respond with their names. Its function sends a request, and returns
 * the name.
 */
export async function startNamed(t: TestContext, names: string, upstream: Partial<UpstreamConfig>) {
  const servers = await Promise.all(
    Array.from(names, (name) => startUpstream((_req, res) => void res.end(name))),
  );
  for (const server of servers) t.after(() => server.close());
  const origins = servers.map(({ url }) => url);
  const { gateway, port, snapshot } = await startProxyOnly(t, { servers: origins, upstream });
  const send = async (fields = ''): Promise<string> =>
    (await rawRequest(t, port, `GET / HTTP/1.1\r\nHost: h\r\n${fields}\r\n`)).body;
  return { gateway, snapshot, origins, send };
}
