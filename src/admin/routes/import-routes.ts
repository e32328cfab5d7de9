/** The routes of the admin API for the import of customers. */
import type { AdminDeps } from '../admin-deps.ts';
import type { AdminApp } from '../admin-server.ts';

/** Adds the routes for the import of customers. */
export function importRoutes(_app: AdminApp, _deps: AdminDeps): void {}
