/** Adds the routes of accounts to the admin listener. */

import type { AdminApp } from '../admin/admin-server.ts';
import type { BackupRoutesDeps } from './backup/backup-routes.ts';
import { backupRoutes } from './backup/backup-routes.ts';
import { blockRoutes } from './blocks/block-routes.ts';
import { exemptionRoutes } from './blocks/listing-routes.ts';
import { customerListRoutes } from './customers/customer-list-routes.ts';
import { customerRoutes } from './customers/customer-routes.ts';
import { importRoutes } from './import/import-routes.ts';
import { jsonImportRoutes } from './import/json-import.ts';
import { overrideRoutes } from './overrides/override-routes.ts';
import { rotationRoutes } from './rotation/rotation-routes.ts';
import type { TopKeySearch } from './search/client-search.ts';
import { searchRoutes } from './search/search-routes.ts';
import { teamRoutes } from './teams/team-routes.ts';
import { LateRequests } from './writes/late-requests.ts';

/** Adds all routes. Call it before the listener accepts its first connection. */
export function accountRoutes(app: AdminApp, deps: BackupRoutesDeps, topKeys: TopKeySearch): void {
  app.decorate('lateRequests', new LateRequests(app.server, deps.records, deps.clock));

  overrideRoutes(app, deps);
  customerRoutes(app, deps);
  customerListRoutes(app, deps);
  blockRoutes(app, deps, topKeys);
  exemptionRoutes(app, deps, topKeys);
  rotationRoutes(app, deps);
  jsonImportRoutes(app, deps);
  importRoutes(app, deps);
  teamRoutes(app, deps);
  backupRoutes(app, deps);
  searchRoutes(app, deps, topKeys);
}
