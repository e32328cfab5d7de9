/** The routes of the admin API for probes and for Prometheus. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Metrics } from '../../src/telemetry/metrics/metrics.ts';
import { problemOf, startAdminOnly } from '../support/instances/admin-server.ts';

describe('healthz and readyz', () => {
  it('report that the instance is alive, and ready or why not', async () => {
    let reasons: string[] = ['starting: no configuration yet'];
    await using running = await startAdminOnly({
      readiness: () => ({ ready: reasons.length === 0, reasons }),
    });
    assert.equal((await running.call({ path: '/healthz' })).status, 200);
    const notYet = await running.call({ path: '/readyz' });
    assert.equal(notYet.status, 503);
    assert.deepEqual(problemOf(notYet).errors, reasons);
    reasons = [];
    assert.deepEqual((await running.call({ path: '/readyz' })).json(), { status: 'ready' });
    assert.equal((await running.call({ path: '/readyz', method: 'HEAD' })).status, 200);
  });
});

describe('metrics', () => {
  it('are served in the text format of Prometheus', async () => {
    const metrics = new Metrics({ version: '1.2.3' });
    await using running = await startAdminOnly({ metrics });
    const text = await running.call({ path: '/metrics' });
    assert.equal(text.header('content-type'), 'text/plain; version=0.0.4; charset=utf-8');
    assert.match(text.text(), /^sluice_build_info\{version="1\.2\.3"\} 1$/m);
    metrics.close();
  });
});
