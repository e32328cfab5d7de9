/**
 * What an admin token may do. `all` includes the other scopes; no other scope includes another.
 *
 * - `read`: see everything, and change nothing.
 * - `customers`: see and change the records of customers.
 * - `block`: see blocks, and block and unblock single clients and small networks.
 * - `quotas`: reset, override and adjust the quotas of single clients.
 */
export const ADMIN_SCOPES = ['read', 'customers', 'block', 'quotas', 'all'] as const;

export type AdminScope = (typeof ADMIN_SCOPES)[number];

/** The name of `admin.token` among the named tokens, in logs and messages. */
export const MAIN_TOKEN_NAME = 'admin.token';
