/** The error of a gateway whose port is in use. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { seededRandom } from '../../src/base/random.ts';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import { Gateway } from '../../src/proxy/gateway.ts';
import { SERVER, snapshotOf, startProxyOnly } from '../support/instances/proxy.ts';
import { errorLogOf } from '../support/stand-ins/error-log.ts';

test('a port in use is reported in one line', async (t) => {
  const { port } = await startProxyOnly(t, {});
  const second = new Gateway({
    clock: systemClock,
    random: seededRandom(1),
    telemetry: silentTelemetry,
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
    server: SERVER,
    snapshot: snapshotOf({}),
    connectionBytes: 1_000_000,
  });
  await assert.rejects(second.listen({ host: '127.0.0.1', port }), (error: Error) => {
    assert.equal((error as Error & { code: string }).code, 'SLUICE_LISTEN');
    assert.match(
      error.message,
      new RegExp(`^cannot listen on 127\\.0\\.0\\.1:${port}: address in use`),
    );
    assert.ok(!error.message.includes('\n'));
    return true;
  });
});
