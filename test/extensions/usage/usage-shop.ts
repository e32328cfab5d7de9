/** An admin listener on a simulated Redis, whose limit and time a test can change. */
import assert from 'node:assert/strict';
import { periodAt } from '../../../src/base/calendar.ts';
import { systemClock } from '../../../src/base/clock.ts';
import type { KeyUsage } from '../../../src/base/vocabulary/usage.ts';
import type { Config } from '../../../src/config/config.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { Records } from '../../../src/customers/records/records.ts';
import { RedisUsage } from '../../../src/extensions/usage/redis-usage.ts';
import { UsageRetention } from '../../../src/extensions/usage/usage-retention.ts';
import type { UsageRow } from '../../../src/extensions/usage/usage-schema.ts';
import { totalName, usageUnitOf } from '../../../src/limiter/plans/usage-periods.ts';
import { loadScript } from '../../../src/redis/lua-script.ts';
import { request } from '../../support/clients/http.ts';
import type { AdminOptions } from '../../support/instances/admin-server.ts';
import { startAdminOnly } from '../../support/instances/admin-server.ts';
import { RedisData } from '../../support/simulator/redis-data.ts';
import { storeUsage, usageOptions } from '../../support/stand-ins/stored-usage.ts';
import { runnerOf } from '../../support/stand-ins/watermarked-redis.ts';
import { systemClockWith } from '../../support/time/system-clock-with.ts';

interface List {
  readonly usage: UsageRow[];
  readonly incompleteSince?: string;
  readonly incompleteUntil?: string;
  readonly formerLimits?: string[];
}

function configWith(name: string, settings: object): Config {
  const file = {
    customers: 'header:x-api-key',
    routes: [{ respond: {}, limits: [name] }],
    limits: { [name]: { key: 'customer:team', whenMissing: 'deny', rate: '100/1mo', ...settings } },
  };
  const result = loadConfig(JSON.stringify(file), '', {});
  assert.ok('config' in result, JSON.stringify(result));
  return result.config;
}

/** Starts on December 1, 2026, with the limit `quota`. */
export async function startShop(settings: object = {}, options: AdminOptions = {}) {
  let now = Date.parse('2026-12-01');
  let config = configWith('quota', settings);
  const clock = systemClockWith({
    now: () => now,
    endOfIteration: (fn) => systemClock.endOfIteration(fn),
    after: (ms, fn) => hooks.after(ms, fn),
  });
  const data = new RedisData(() => now, { hasAof: true });
  const hooks = {
    beforeCall: (_script: string): void => {},
    after: (ms: number, fn: () => void) => systemClock.after(ms, fn),
  };
  const runner = runnerOf(async (script, keys, args) => {
    hooks.beforeCall(script.name);
    return data.run(script, keys, args);
  });
  const redis = { clock, runner };
  const records = new Records(clock);
  // Like a supervisor, the reader serves no requests, so a jump in time is not taken for a crash.
  const heartbeat = { isRunning: false, isServing: false, live: 1, carry: () => {} };
  const reader = usageOptions(redis);
  // Its watermark expires in such a jump, so it is evidence only if a test has emptied Redis.
  let isEmptied = false;
  const watermarks: typeof reader.watermarks = {
    fleetCall: () => reader.watermarks.fleetCall(),
    onFleetEvidence: (listener) =>
      reader.watermarks.onFleetEvidence((evidence) => isEmptied && listener(evidence)),
  };
  const usage = new RedisUsage({ ...reader, heartbeat, watermarks });
  await usage.completeness();
  const admin = await startAdminOnly({ clock, records, usage, config: () => config, ...options });
  const pathOf = (query: string, limit: string) => `/v1/limits/${limit}/usage?${query}`;
  const call = (query = '', limit = 'quota') => admin.call({ path: pathOf(query, limit) });

  return {
    data,
    hooks,
    records,
    call,
    usage,
    /** Sends a body to a route below the usage of a limit, such as `adjustments`. */
    post: (route: string, body: object, limit = 'quota') =>
      admin.call({
        method: 'POST',
        path: `/v1/limits/${limit}/usage/${route}`,
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(body),
      }),
    url: `http://127.0.0.1:${admin.port}${pathOf('', 'quota')}`,
    [Symbol.asyncDispose]: () => admin[Symbol.asyncDispose](),
    goTo(time: string | number): void {
      now = new Date(time).getTime();
    },
    emptyRedis(): void {
      isEmptied = true;
      data.delete();
    },
    /** Marks the last minute of all limits as incomplete. */
    async markLoss(): Promise<void> {
      const keys = [reader.keys.usageLosses, reader.keys.usageSince];
      const args = [0, `between ${now - 60_000} ${now}`, now];
      await runner.run(loadScript('usage_restore_marks'), keys, args);
    },
    change(next: object, name = 'quota'): void {
      config = configWith(name, next);
    },
    /** Stores usage as the current limit would, for a key with this first day. */
    async use(rows: readonly Partial<KeyUsage>[], firstDay?: number): Promise<void> {
      const [limit] = config.limits.values();
      const unit = limit && usageUnitOf(limit);
      assert.ok(limit && unit);
      const calendar = { timeZone: 'UTC', firstDay: 1, ...limit.calendar };
      const period = periodAt(now, unit, { ...calendar, ...(firstDay && { firstDay }) });
      await storeUsage(redis, totalName(limit, period), rows);
    },
    async list(query = '', limit = 'quota'): Promise<List> {
      const reply = await call(query, limit);
      assert.equal(reply.status, 200, reply.text());
      return reply.json() as List;
    },
    async csv(query = '', limit = 'quota'): Promise<string[]> {
      const headers = { accept: 'text/csv' };
      const reply = await request({ port: admin.port, path: pathOf(query, limit), headers });
      return reply.text().split('\r\n');
    },
    /** Runs the hourly work, in a process whose clock is this much ahead. */
    async tidy(aheadMs = 0): Promise<void> {
      const own = { runner, clock: systemClockWith({ now: () => now + aheadMs }) };
      await new UsageRetention(usageOptions(own), usage.labels, records).runIfDue();
    },
  };
}

/** Returns the units of each row. */
export function unitsOf({ usage }: List): number[] {
  return usage.map(({ units }) => units);
}
