/** Puts the admin listener together from its server and its routes. */
import { cannotListen } from '../config/addresses.ts';
import type { Address } from '../config/config.ts';
import type { AdminDeps } from './admin-deps.ts';
import { createServer } from './admin-server.ts';
import { crowdRoutes } from './routes/crowd-routes.ts';
import { pageRoutes, snapshotRoutes } from './routes/dashboard-routes.ts';
import { healthRoutes, metricsRoutes, openApiRoutes } from './routes/health-routes.ts';
import { banRoutes, explainRoutes, keyRoutes, limitRoutes } from './routes/limit-routes.ts';
import { peerRoutes } from './routes/peer-routes.ts';
import { recordRoutes } from './routes/record-routes.ts';
import { reloadRoutes } from './routes/reload-routes.ts';
import { topRoutes } from './routes/top-routes.ts';
import { upstreamRoutes } from './routes/upstream-routes.ts';
import { usageRoutes } from './routes/usage-routes.ts';

/** The admin listener, for operators, Prometheus and Kubernetes. It has a separate port. */
export interface Admin {
  /**
   * Resolves with the address, in which port 0 is replaced by the chosen one.
   * @throws SluiceError SLUICE_LISTEN
   */
  listen(address: Address): Promise<Address>;
  /** Stops listening. Resolves when all requests have finished. */
  close(): Promise<void>;
}

/** Creates the admin listener with all its routes. It does not listen yet. */
export async function createAdmin(deps: AdminDeps): Promise<Admin> {
  const app = await createServer(deps);
  pageRoutes(app);
  snapshotRoutes(app, deps);
  healthRoutes(app, deps);
  metricsRoutes(app, deps);
  limitRoutes(app, deps);
  keyRoutes(app, deps);
  banRoutes(app, deps);
  recordRoutes(app, deps);
  upstreamRoutes(app, deps);
  peerRoutes(app, deps);
  topRoutes(app, deps);
  crowdRoutes(app, deps);
  usageRoutes(app, deps);
  explainRoutes(app, deps);
  reloadRoutes(app, deps);
  openApiRoutes(app);
  await app.ready();
  return {
    async listen({ host, port }) {
      try {
        await app.listen({ host, port });
      } catch (error) {
        throw cannotListen({ host, port }, error, 'admin.listen');
      }
      const bound = app.server.address();
      return bound === null || typeof bound === 'string'
        ? { host, port }
        : { host: bound.address, port: bound.port };
    },
    close: () => app.close(),
  };
}
