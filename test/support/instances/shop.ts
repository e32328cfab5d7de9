/** A whole instance, for tests that change records and then send real requests. */
import { request } from '../clients/http.ts';
import { startInProcess } from './app.ts';

/** A route that accepts only customers, which are identified by their API key. */
export const SHOP = {
  customers: 'header:x-api-key',
  routes: [{ respond: {}, requireCustomer: true, limits: ['api'] }],
  limits: {
    api: { key: 'header:x-api-key|ip', rate: '600/1m', plans: { pro: { rate: '1500/1m' } } },
  },
};

/** Starts an instance. `admin` calls its admin API, and `statusOf` sends a request with a key. */
export async function startShop(config: Parameters<typeof startInProcess>[0] = SHOP) {
  const app = await startInProcess(config);
  return {
    app,
    admin: (method: string, path: string, body?: object) =>
      request({
        port: app.adminPort,
        method,
        path,
        headers: { 'content-type': 'application/json' },
        ...(body && { body: JSON.stringify(body) }),
      }),
    async statusOf(key: string): Promise<number> {
      return (await request({ port: app.port, headers: { 'x-api-key': key } })).status;
    },
    [Symbol.asyncDispose]: () => app[Symbol.asyncDispose](),
  };
}
