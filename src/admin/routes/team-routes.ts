/** The routes of the admin API for teams. */
import type { AdminDeps } from '../admin-deps.ts';
import type { AdminApp } from '../admin-server.ts';

/** Adds the routes for teams. */
export function teamRoutes(_app: AdminApp, _deps: AdminDeps): void {}
