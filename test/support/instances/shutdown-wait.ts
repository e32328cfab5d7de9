/**
 * Fails a test whose instance waits out its `shutdownTimeout`. This happens if the test stops the
 * instance while a client still has an open request. Such a test would pass, 25 seconds late.
 *
 * End such requests first. If the timeout is the subject of the test, set `shutdownTimeout` in its
 * configuration.
 */
import assert from 'node:assert/strict';

/** The default of `shutdownTimeout`. */
const SHUTDOWN_TIMEOUT_MS = 25_000;

/**
 * Calls `stop`, and rejects afterwards if the instance has needed the default timeout. A test whose
 * subject is the timeout sets `shutdownTimeout` in its configuration, and is not checked.
 *
 * @param config the YAML text or the object with which the instance has started
 */
export async function stopWithoutTimeout<Result>(
  config: string | object | undefined,
  stop: () => Promise<Result>,
): Promise<Result> {
  const startedAt = performance.now();
  const result = await stop();

  const hasTimedOut = performance.now() - startedAt >= SHUTDOWN_TIMEOUT_MS;
  const setsTimeout = JSON.stringify(config ?? {}).includes('shutdownTimeout');
  assert.ok(
    !hasTimedOut || setsTimeout,
    'the instance has waited for its shutdownTimeout. End the requests of the test before the ' +
      'instance stops, or set shutdownTimeout if the timeout is the subject of the test.',
  );
  return result;
}
