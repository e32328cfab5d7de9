/** What the dashboard's snapshot reports after a limit has left shadow mode. */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { describe, it } from 'node:test';
import type { Snapshot } from '../../../src/extensions/dashboard/snapshot/snapshot-schema.ts';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { eventually } from '../../support/time/eventually.ts';

describe('a limit that a reload enforces', () => {
  for (const workers of [1, 2]) {
    it(`does not report the denials of shadow mode as real, with workers: ${workers}`, async () => {
      const config = {
        workers,
        routes: [{ respond: {}, limits: ['trial'] }],
        limits: { trial: { key: 'ip', rate: '1/1h', mode: 'shadow' } },
      };
      await using gateway = await (workers === 1
        ? startInProcess(config)
        : startAsChildProcess({ config }));
      const { port, adminUrl, configFile } = gateway;
      assert(configFile);
      const reported = async () => {
        const { limits } = (await (await fetch(`${adminUrl}/v1/snapshot`)).json()) as Snapshot;
        assert(limits[0]);
        return limits[0];
      };
      for (let i = 0; i < 10; i++) await request({ port });
      await eventually('all requests are reported', async () => {
        const { totals } = await reported();
        return totals?.requested === 10 && totals.denied > 0;
      });

      const shadow = await readFile(configFile, 'utf8');
      await writeFile(configFile, shadow.replace('shadow', 'enforce'));
      await fetch(`${adminUrl}/v1/reload`, { method: 'POST' });

      await eventually('the limit is enforced, and lists no client', async () => {
        const { mode, top } = await reported();
        return mode === 'enforce' && top?.denied.length === 0;
      });
      assert.equal((await reported()).traffic?.deniedPerSecond, 0);
    });
  }
});
