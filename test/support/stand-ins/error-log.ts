/** The error log for a part of the gateway that a test runs without metrics. */
import assert from 'node:assert/strict';
import { systemClock } from '../../../src/base/clock.ts';
import type { Logger } from '../../../src/base/logger.ts';
import { ErrorLog, silentLogger } from '../../../src/base/logger.ts';

/** Creates a log that writes bugs to `logger`, and counts them nowhere. */
export function errorLogOf(logger: Logger): ErrorLog {
  return new ErrorLog(systemClock, logger, () => {});
}

/** The error log for connections without a gateway. It lets a bug fail the test. */
export const failOnBug = new ErrorLog(
  systemClock,
  {
    ...silentLogger,
    error: (fields) => assert.fail(JSON.stringify(fields)),
  },
  () => {},
);
