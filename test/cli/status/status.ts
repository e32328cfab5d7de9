/** Runs `sluice status` for its tests. */
import assert from 'node:assert/strict';
import { startInProcess } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';
import type { Gateway } from '../../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { eventually } from '../../support/time/eventually.ts';

export const TOKEN = 'a-token-that-only-reads';

/** An instance with one limit, and a token that may read its status. */
export const CONFIG = {
  workers: 1,
  admin: { listen: '127.0.0.1:0', tokens: { viewer: { token: TOKEN, may: ['read'] } } },
  routes: [{ respond: {}, limits: ['per-key'] }],
  limits: { 'per-key': { key: 'header:x-key', rate: '2/1h' } },
};

/** Starts an instance. Only workers need a separate process. */
export function startInstance<Config extends { readonly workers: number }>(config: Config) {
  return config.workers === 1 ? startInProcess(config) : startAsChildProcess({ config });
}

/** Runs `sluice status` against an admin port. */
export function status(port: number, ...flags: readonly string[]) {
  const env = { SLUICE_ADMIN_TOKEN: TOKEN };
  return runInProcess(['status', '--admin', `127.0.0.1:${port}`, ...flags], { env });
}

/** Repeats the command until its output matches, and returns that result. */
export function statusWith(
  pattern: RegExp,
  { adminPort }: Pick<Gateway, 'adminPort'>,
  ...flags: readonly string[]
) {
  return eventually(`the status matches ${pattern}`, async () => {
    const result = await status(adminPort, ...flags);
    assert.match(result.stdout, pattern);
    return result;
  });
}
