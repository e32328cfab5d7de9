/** Names of keys travel from workers to their supervisor, and from there to other instances. */
import { it } from 'node:test';
import { request } from '../../../support/clients/http.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { startAsChildProcess } from '../../../support/instances/gateway-process.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { PATIENCE } from '../../../support/time/patience.ts';

interface Top {
  readonly requested: readonly { readonly name?: string }[];
}

it('shows a name that only a worker of another instance has seen', async () => {
  await using redis = await startRedis();
  const config = {
    listen: '127.0.0.1:0',
    admin: { listen: '127.0.0.1:0' },
    redis: { url: redis.url, timeout: PATIENCE },
    routes: [{ respond: {}, limits: ['tenants'] }],
    limits: { tenants: { key: 'header:x-tenant', rate: '100/1h', showKey: 'header:x-tenant' } },
  };
  await using busy = await startAsChildProcess({ config: { ...config, workers: 2 } });
  await using idle = await startInProcess(config);
  await request({ port: busy.port, headers: { 'X-Tenant': 'Acme Inc' } });

  const isNamed = async (): Promise<boolean> => {
    const response = await fetch(`${idle.adminUrl}/v1/top?limit=tenants&fleet=true`);
    return response.ok && ((await response.json()) as Top).requested[0]?.name === 'Acme Inc';
  };
  await eventually('the other instance has the name', isNamed);
});
