/** Identifying the caller: customers, teams and tokens. */
import assert from 'node:assert/strict';
import { request } from '../../../../test/support/clients/http.ts';
import type { Gateway } from '../../../../test/support/instances/gateway-process.ts';
import { startIssuer } from '../../../../test/support/stand-ins/issuer.ts';
import { eventually } from '../../../../test/support/time/eventually.ts';
import { sampleRequests } from '../gateway.ts';
import { AMPLE_RATE, drawKey, drawWord, times } from '../inputs.ts';
import { besidePlainGet, startProxy } from '../proxy-row.ts';
import type { Row } from '../row.ts';

const KEY = 'header:x-api-key';
const KEYS_PER_TEAM = 5;
/** The most entries that the admin API imports in one call. */
const BATCH_ENTRIES = 500;

async function importAll(
  { adminPort }: Gateway,
  kind: 'customers' | 'teams',
  entries: readonly object[],
): Promise<void> {
  for (let from = 0; from < entries.length; from += BATCH_ENTRIES) {
    const reply = await request({
      port: adminPort,
      method: 'POST',
      path: '/v1/customers/import',
      headers: { 'Content-Type': 'application/json' },
      body: JSON.stringify({ [kind]: entries.slice(from, from + BATCH_ENTRIES) }),
    });
    assert.equal(reply.status, 200, reply.text());
  }
}

export const CALLER_ROWS: readonly Row[] = [
  besidePlainGet({
    name: 'callers/teams',
    size: 1_000,
    unit: 'customers with a team and a plan',
    quickSize: 10,
    async prepareFeature(context) {
      const { random, size } = context;
      const limit = { rate: AMPLE_RATE, plans: { pro: {} } };
      const limits = { key: { key: KEY, ...limit }, team: { key: 'customer:team', ...limit } };
      const requestHeaders = { set: { 'X-Customer': '{customerId}', 'X-Team': '{customerTeam}' } };
      const route = { upstream: 'app', requireCustomer: true, requestHeaders };
      const routes = [{ ...route, limits: Object.keys(limits) }];
      const gateway = await startProxy(context, { customers: KEY, limits, routes });

      const teams = times(size / KEYS_PER_TEAM, () => ({ name: drawWord(random), plan: 'pro' }));
      const customers = teams.flatMap(({ name }) =>
        times(KEYS_PER_TEAM, () => ({ key: drawKey(random), team: name })),
      );
      await importAll(gateway, 'teams', teams);
      await importAll(gateway, 'customers', customers);
      const requests = customers.map(({ key }) => ({ headers: { 'X-Api-Key': key } }));
      return sampleRequests(gateway, { requests, isLimited: true });
    },
  }),
  besidePlainGet({
    name: 'callers/jwt',
    size: 200,
    unit: 'tokens',
    quickSize: 10,
    async prepareFeature(context) {
      const { random, size } = context;
      const issuer = context.cleanup.use(await startIssuer());
      const limits = { user: { key: 'jwt:sub', rate: AMPLE_RATE, whenMissing: 'deny' } };
      const gateway = await startProxy(context, { jwt: issuer.jwt, limits });

      const drawToken = () => issuer.sign({ sub: random.hex(12), scope: drawWord(random, 300) });
      const tokens = await Promise.all(times(size, drawToken));
      const requests = tokens.map((token) => ({ headers: { Authorization: `Bearer ${token}` } }));
      await eventually('Sluice has the keys of the issuer', async () => {
        return (await request({ port: gateway.port, ...requests[0] })).status === 200;
      });
      return sampleRequests(gateway, { requests, isLimited: true });
    },
  }),
];
