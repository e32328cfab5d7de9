/**
 * Warns if several copies of this package use the same Redis in one process. Next.js bundles a copy
 * for each of its layers, and another one at each hot reload. Each copy has its own connection and
 * counts as an instance, so it allows only a part of a limit during an outage.
 */
import type { Logger } from '../base/logger.ts';
import type { RedisConfig } from '../config/config.ts';
import { addressOfRedis } from '../config/reload/reloaded-credentials.ts';

/** An open connection. It has no reference to its copy, which a hot reload may discard. */
interface Connection {
  readonly copy: symbol;
  /** The address and the key prefix. All code in the process can read it: add no credentials. */
  readonly target: string;
}

/** What all copies share. They may have different versions, so keep this shape compatible. */
interface Registry {
  readonly connections: Set<Connection>;
  hasWarned: boolean;
}

const REGISTRY = Symbol.for('sluice-gateway.copies');
const THIS_COPY = Symbol('copy');

/**
 * Records that this copy uses a Redis. Logs a warning, once per process, if another copy uses the
 * same Redis and prefix.
 *
 * @returns a function to call when the connection is closed
 */
export function registerCopy(redis: RedisConfig, logger: Logger): () => void {
  const globals = globalThis as { [REGISTRY]?: Registry };
  globals[REGISTRY] ??= { connections: new Set(), hasWarned: false };
  const registry = globals[REGISTRY];

  const own: Connection = {
    copy: THIS_COPY,
    target: JSON.stringify([addressOfRedis(redis), redis.keyPrefix]),
  };
  const hasOtherCopy = registry.connections
    .values()
    .some(({ copy, target }) => copy !== own.copy && target === own.target);
  if (hasOtherCopy && !registry.hasWarned) {
    registry.hasWarned = true;
    logger.warn(
      { hint: "in Next.js, add serverExternalPackages: ['sluice-gateway'] to next.config" },
      'several copies of sluice-gateway in this process use the same Redis, so each copy ' +
        'allows only a part of a limit during an outage',
    );
  }

  registry.connections.add(own);
  return () => void registry.connections.delete(own);
}
