/** A whole instance that sells a monthly quota to teams, and whose date a test can set. */
import assert from 'node:assert/strict';
import { request } from '../clients/http.ts';
import { systemClockWith } from '../time/system-clock-with.ts';
import type { RunningApp } from './app.ts';
import { startInProcess } from './app.ts';

/** The limit `monthly` of {@link TEAM_SHOP}. */
export const MONTHLY = {
  key: 'customer:team',
  whenMissing: 'deny',
  rate: '2/1mo',
  plans: { pro: { rate: '5/1mo' }, max: { rate: '9/1mo' } },
} as const;

export const TEAM_SHOP = {
  customers: 'header:x-api-key',
  routes: [{ respond: {}, requireCustomer: true, limits: ['monthly'] }],
  limits: { monthly: MONTHLY },
};

/** Calls the admin API and the gateway of any instance with the settings of {@link TEAM_SHOP}. */
export function clientOf({ port, adminPort }: Pick<RunningApp, 'port' | 'adminPort'>) {
  const admin = (method: string, path: string, body?: object, headers: object = {}) =>
    request({
      port: adminPort,
      method,
      path,
      headers: { ...(body && { 'content-type': 'application/json' }), ...headers },
      ...(body && { body: JSON.stringify(body) }),
    });
  const send = (key: string) => request({ port, headers: { 'x-api-key': key } });

  return {
    admin,
    /** Like `admin`, but expects a 200, and returns its body. */
    async ok(method: string, path: string, body?: object): Promise<Record<string, unknown>> {
      const reply = await admin(method, path, body);
      assert.equal(reply.status, 200, reply.text());
      return reply.json() as Record<string, unknown>;
    },
    statusOf: async (key: string): Promise<number> => (await send(key)).status,
    /** Sends a request, and returns the quota that has applied to it. */
    async quotaOf(key: string): Promise<number> {
      return Number(/q=(\d+)/.exec(String((await send(key)).header('ratelimit-policy')))?.[1]);
    },
    /** Sends requests until one is denied, and returns how many were allowed. */
    async useUp(key: string): Promise<number> {
      let allowed = 0;
      while (allowed < 100 && (await send(key)).status === 200) allowed += 1;
      return allowed;
    },
  };
}

/** Starts on January 6, 2090, which is after the time of any Redis. */
export async function startTeamShop(config: object = {}) {
  let now = Date.parse('2090-01-06');
  const app = await startInProcess(
    { ...TEAM_SHOP, ...config },
    systemClockWith({ now: () => now }),
  );
  return {
    app,
    ...clientOf(app),
    goTo(time: string): void {
      now = Date.parse(time);
    },
    [Symbol.asyncDispose]: () => app[Symbol.asyncDispose](),
  };
}
