/** Starts a gateway made of common npm packages as a contestant of the proxy benchmark. */
import { join } from 'node:path';
import { freePort } from '../../../test/support/machine/free-port.ts';
import type { Running, Setting } from '../contestant.ts';
import { WINDOW_SECONDS } from '../contestant.ts';
import { startServer } from '../process.ts';
import { installPackages } from '../programs.ts';

const FOLDER = join(import.meta.dirname, 'http-proxy');

/**
 * Installs and starts the gateway from fastify, http-proxy, ioredis, prom-client and pino. It
 * supports only a limit in Redis, over HTTP/1.1 without TLS.
 */
export async function startHttpProxy({ upstream, redisPort, limit }: Setting): Promise<Running> {
  await installPackages(FOLDER);

  const port = await freePort();
  const settings = {
    port,
    upstreamPort: upstream.port,
    redisPort,
    limit,
    windowSeconds: WINDOW_SECONDS,
  };
  const args = [join(FOLDER, 'gateway.js'), JSON.stringify(settings)];
  return await startServer(process.execPath, args, port, { NODE_ENV: 'production' });
}
