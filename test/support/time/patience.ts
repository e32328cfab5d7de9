/**
 * The deadline for everything whose duration is not the subject of a test. It is generous, because
 * a busy machine can pause a process for seconds, and only a failing test waits that long.
 */
export const PATIENCE_MS = 60_000;

/** {@link PATIENCE_MS} for a configuration, such as `redis.timeout` where no fallback is tested. */
export const PATIENCE = `${PATIENCE_MS / 1_000}s`;
