/** Exemptions by headers, behind a trusted proxy. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { request } from '../support/clients/http.ts';
import { startInProcess } from '../support/instances/app.ts';

test('a User-Agent exempts the health checks of a trusted proxy, but not its clients', async () => {
  await using app = await startInProcess({
    trustedProxies: ['127.0.0.1'],
    exempt: ['header:user-agent=probe', 'header:x-internal=1'],
    routes: [{ respond: {}, limits: ['address'] }],
    limits: { address: { key: 'ip', rate: '1/1h' } },
  });
  const secondStatus = async (headers: Record<string, string>): Promise<number> => {
    await request({ port: app.port, headers });
    return (await request({ port: app.port, headers })).status;
  };

  assert.equal(await secondStatus({ 'user-agent': 'probe' }), 200);
  assert.equal(await secondStatus({ 'user-agent': 'probe', 'x-forwarded-for': '192.0.2.1' }), 429);
  assert.equal(await secondStatus({ 'x-internal': '1', 'x-forwarded-for': '192.0.2.2' }), 200);
});
