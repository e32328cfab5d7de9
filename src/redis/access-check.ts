/** Finds out whether Redis accepts the credentials, and permits all that the scripts need. */
import type { RedisConfig } from '../config/config.ts';
import { withDeadline } from '../core/clock.ts';
import { StoreError } from '../core/errors.ts';
import { silentLogger } from '../core/logger.ts';
import { PROBE_NUMBERS } from '../core/probe-numbers.ts';
import type { RedisClientOptions } from './connections/connect.ts';
import { connect } from './connections/connect.ts';
import type { ScriptRunner } from './lua-script.ts';
import { loadScript } from './lua-script.ts';
import { SEE_REDIS_GUIDE } from './redis-errors.ts';
import type { RedisKeys } from './redis-keys.ts';
import { redisKeys } from './redis-keys.ts';

/** No request waits for a trial of credentials, so it may take longer than `redis.timeout`. */
const TRIAL_TIMEOUT_MS = 3_000;

/**
 * Repeats the startup check with other credentials, on connections of its own.
 * @throws StoreError if a node refuses them, or if no node accepts them
 */
export async function tryOut(config: RedisConfig, options: RedisClientOptions): Promise<void> {
  const connection = connect(
    { ...config, timeoutMs: TRIAL_TIMEOUT_MS },
    { ...options, logger: silentLogger, instance: `${options.instance}-trial` },
  );
  const late = (): Error => new StoreError('SLUICE_STORE_TIMEOUT', 'redis: no reply');
  try {
    await connection.start();
    const checked = checkRedisAccess(connection, redisKeys(config.keyPrefix));
    const failure = await withDeadline(options.clock, TRIAL_TIMEOUT_MS, checked, late);
    if (failure !== undefined) throw failure;
  } finally {
    connection.close();
  }
}

/**
 * Verifies on each node that the user has all permissions for the scripts. Ignores unreachable
 * nodes.
 * @returns the error of the first node if no node could be checked
 * @throws StoreError SLUICE_STORE_REFUSED with the fix
 */
export async function checkRedisAccess(runner: ScriptRunner, keys: RedisKeys): Promise<unknown> {
  const nodes = keyOnEachNode(runner, keys);
  const script = loadScript('permissions');
  const results = await Promise.allSettled(
    Array.from(nodes.values(), async (key) =>
      requirePermissions(await runner.run(script, [key], []), keys),
    ),
  );

  for (const [i, node] of [...nodes.keys()].entries()) {
    const result = results[i];
    if (result?.status !== 'rejected' || !isAccessError(result.reason)) continue;

    const text = result.reason.message.replace(/^redis: /, '');
    throw accessError(nodes.size === 1 ? text : `${node}: ${text}`);
  }

  const failures = results.filter((result) => result.status === 'rejected');
  return failures.length === results.length ? failures[0]?.reason : undefined;
}

/**
 * One key for each node. If no node is known, returns a single key, so that a call reports the
 * error.
 */
function keyOnEachNode(runner: ScriptRunner, keys: RedisKeys): ReadonlyMap<string, string> {
  const found = new Map<string, string>();
  for (let n = 0; n < PROBE_NUMBERS; n++) {
    const key = keys.probe(n);
    const node = runner.nodeOf(runner.slotOf(key));
    if (node !== undefined && !found.has(node)) found.set(node, key);
  }
  return found.size > 0 ? found : new Map([['the cluster', keys.probe(0)]]);
}

/**
 * Examines the reply of `permissions.lua`.
 *
 * @throws StoreError SLUICE_STORE_REFUSED with the commands to enable or the permissions to grant
 */
function requirePermissions(reply: unknown, { pattern }: RedisKeys): void {
  const [commands, deniedForKey, unknown] = (Array.isArray(reply) ? reply : []) as unknown[];
  const missing = namesIn(unknown).join(', ').toUpperCase();
  if (missing !== '') {
    const fix = `enable ${missing}, or use another server, ${SEE_REDIS_GUIDE}`;
    throw accessError(`server does not support ${missing} in scripts: ${fix}`);
  }

  const denied = namesIn(commands);
  if (denied.length > 0) {
    const grant = denied.map((name) => `+${name}`).join(' ');
    throw accessError(
      `missing permission for ${denied.join(', ')} (NOPERM): grant ${grant}, ${SEE_REDIS_GUIDE}`,
    );
  }

  const withoutKeys = namesIn(deniedForKey);
  if (withoutKeys.length > 0) {
    const what = `missing permission for the keys of ${withoutKeys.join(', ')} (NOPERM)`;
    throw accessError(`${what}: grant ~${pattern}, ${SEE_REDIS_GUIDE}`);
  }
}

/** Returns the distinct command names in a part of the reply, in lower case. */
function namesIn(reply: unknown): readonly string[] {
  const names = Array.isArray(reply) ? reply.map((name) => String(name).toLowerCase()) : [];
  return [...new Set(names)];
}

function isAccessError(error: unknown): error is StoreError {
  return error instanceof StoreError && error.code === 'SLUICE_STORE_REFUSED';
}

/** Creates the error for credentials or permissions that an operator has to correct. */
export function accessError(text: string): StoreError {
  return new StoreError('SLUICE_STORE_REFUSED', `redis: ${text}`);
}
