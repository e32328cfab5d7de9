/** The routes of the admin API for the rotation of keys. */
import type { AdminDeps } from '../admin-deps.ts';
import type { AdminApp } from '../admin-server.ts';

/** Adds the routes for the rotation of keys. */
export function rotationRoutes(_app: AdminApp, _deps: AdminDeps): void {}
