/** The errors of an admin listener whose address is unavailable. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { SluiceError } from '../../src/base/errors.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { Records } from '../../src/customers/records/records.ts';
import { createAdmin } from '../../src/runtime/admin.ts';
import { Metrics } from '../../src/telemetry/metrics/metrics.ts';
import { startAdminOnly } from '../support/instances/admin-server.ts';

describe('listening', () => {
  const clock = new VirtualClock();
  const metrics = new Metrics({ version: '1', clock });
  const known = { version: '1', clock, metrics, records: new Records(clock) };
  const deps = { ...({} as Parameters<typeof createAdmin>[0]), ...known };

  it('on an address in use fails in one line with a hint', async () => {
    await using running = await startAdminOnly();
    await using second = await startAdminOnly();
    await second.admin.close();
    const third = await createAdmin(deps, 'at-start');
    await assert.rejects(
      third.listen({ host: '127.0.0.1', port: running.port }),
      (error: unknown) => {
        assert.ok(error instanceof SluiceError);
        assert.equal(error.code, 'SLUICE_LISTEN');
        assert.equal(
          error.message,
          `cannot listen on 127.0.0.1:${running.port}: address in use (another Sluice? choose ` +
            'another address with --admin, or admin.listen in the file)',
        );
        return true;
      },
    );
    await third.close();
  });

  it('on an address of another machine is reported', async () => {
    const admin = await createAdmin(deps, 'at-start');
    await assert.rejects(
      admin.listen({ host: '192.0.2.1', port: 9088 }),
      /192\.0\.2\.1:9088: not an address of this machine/,
    );
    await admin.close();
  });
});
