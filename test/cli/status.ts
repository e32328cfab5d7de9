/** Runs `sluice status` for its tests. */
import assert from 'node:assert/strict';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { runSluice } from '../support/instances/gateway-process.ts';
import { eventually } from '../support/time/eventually.ts';

export const TOKEN = 'a-token-that-only-reads';

/** An instance with one limit, and a token that may read its status. */
export const CONFIG = {
  workers: 1,
  admin: { listen: '127.0.0.1:0', tokens: { viewer: { token: TOKEN, may: ['read'] } } },
  routes: [{ respond: {}, limits: ['per-key'] }],
  limits: { 'per-key': { key: 'header:x-key', rate: '2/1h' } },
};

/** Runs `sluice status` against an admin port. */
export function status(port: number, ...flags: readonly string[]) {
  const env = { SLUICE_ADMIN_TOKEN: TOKEN };
  return runSluice(['status', '--admin', `127.0.0.1:${port}`, ...flags], { env });
}

/** Repeats the command until its output matches, and returns that result. */
export function statusWith(pattern: RegExp, { adminPort }: Gateway, ...flags: readonly string[]) {
  return eventually(`the status matches ${pattern}`, async () => {
    const result = await status(adminPort, ...flags);
    assert.match(result.stdout, pattern);
    return result;
  });
}
