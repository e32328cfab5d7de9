/** Usage for invoices has its own buffer, so it keeps the requests of an evicted counter. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const MAX_KEYS = 100;
const KEYS = 150;

it('an outage with more keys than fit into memory causes a warning, and loses no usage', async () => {
  await using redis = await startRedis({
    args: ['--appendonly', 'yes', '--appendfsync', 'always'],
  });
  await using app = await startInProcess({
    redis: { url: redis.url, timeout: PATIENCE },
    memory: { maxKeys: MAX_KEYS },
    routes: [{ respond: { status: 204 }, limits: ['quota'] }],
    limits: { quota: { key: 'header:x-api-key', rate: '1000/1mo', calendar: MID_MONTH } },
  });
  const admin = (path: string) => request({ port: app.adminPort, path });

  await redis.kill9();
  for (let key = 0; key < KEYS; key++) {
    const { status } = await request({ port: app.port, headers: { 'x-api-key': `k${key}` } });
    assert.equal(status, 204);
  }

  const metrics = (await admin('/metrics')).text();
  const evicted = /^sluice_uncertain_charges_total\{reason="evicted"\} (\d+)$/m.exec(metrics);
  assert.equal(Number(evicted?.[1]), KEYS - MAX_KEYS);
  const warnings = logLines(app).filter(({ msg }) => msg === 'redis: some counters may be wrong');
  assert.ok(warnings.some(({ reason }) => /memory for counters/.test(String(reason))));

  await redis.restart();
  await eventually('each key has its unit', async () => {
    const reply = await admin('/v1/limits/quota/usage');
    if (reply.status !== 200) return false;

    const { usage } = reply.json() as { usage: { units: number }[] };
    return usage.filter(({ units }) => units === 1).length === KEYS;
  });
});
