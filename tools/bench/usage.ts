/**
 * Measures what usage costs Redis, with the shipped code and a real server, and prints the table
 * of tools/bench/more-results.md. Run: `npm run bench -- usage`.
 */

import { hash } from 'node:crypto';
import { Command } from 'commander';
import { Redis as Client } from 'ioredis';
import { DEFAULT_CALENDAR, dateAt, periodAt } from '../../src/base/calendar.ts';
import { systemClock } from '../../src/base/clock.ts';
import { DAY_MS } from '../../src/base/units.ts';
import type { KeyUsage } from '../../src/base/vocabulary/usage.ts';
import { RedisUsage } from '../../src/extensions/usage/redis-usage.ts';
import { formatTotal } from '../../src/limiter/plans/usage-periods.ts';
import { loadScript } from '../../src/redis/lua-script.ts';
import { startRedis } from '../../test/support/servers/redis.ts';
import { usageOptions } from '../../test/support/stand-ins/stored-usage.ts';
import { runnerOf } from '../../test/support/stand-ins/watermarked-redis.ts';

interface Activity {
  readonly name: string;
  isActive(customer: number, day: number): boolean;
  readonly countsByKey?: boolean;
  /** Whether each customer calls a model, and has estimated units on each day. */
  readonly isLlm?: boolean;
}

const CUSTOMERS = 100_000;
const TEAM_SIZE = 5;
const DAYS = 100;
/** Only one in this many teams is stored, and the memory is multiplied. */
const SCALE = 20;

const ACTIVITIES: readonly Activity[] = [
  {
    name: 'half of the teams use two keys every other day',
    isActive: (customer, day) => customer % (2 * TEAM_SIZE) < 2 && day % 2 === 0,
  },
  { name: 'every key on every day', isActive: () => true },
  { name: 'the same, with estimates', isActive: () => true, isLlm: true },
  { name: 'every key on every day, limit by key', isActive: () => true, countsByKey: true },
  { name: 'the same, with estimates', isActive: () => true, countsByKey: true, isLlm: true },
];

function usageOf(customer: number, { countsByKey, isLlm }: Activity): KeyUsage {
  const id = `sha256=${hash('sha256', String(customer), 'base64url').slice(0, 22)}`;
  return {
    key: countsByKey ? id : `team-${Math.floor(customer / TEAM_SIZE)}`,
    model: isLlm ? 'model' : '',
    customer: `credential=${id}`,
    units: 1_000,
    estimatedUnits: isLlm ? 100 : 0,
    estimatedRequests: isLlm ? 1 : 0,
  };
}

/** Returns the bytes that the usage takes, and how long each call has kept Redis busy, in ms. */
async function measure(activity: Activity, hasBreakdown: boolean) {
  await using server = await startRedis();
  const client = new Client(server.url);
  const readInfo = async (section: string, field: RegExp): Promise<number> =>
    Number(field.exec(await client.info(section))?.[1]);
  const usedMemory = () => readInfo('memory', /used_memory:(\d+)/);

  // Redis allocates statistics for a command when it first runs.
  await client.flushall();
  const addScript = loadScript('usage_add');
  await client.script('LOAD', addScript.source);
  const callTimes: number[] = [];
  let busyMs = 0;
  const runner = runnerOf(async (script, keys, args) => {
    if (script !== addScript) return client.eval(script.source, keys.length, ...keys, ...args);

    const reply = await client.evalsha(script.sha, keys.length, ...keys, ...args);
    const totalMs = (await readInfo('commandstats', /evalsha:calls=\d+,usec=(\d+)/)) / 1_000;
    callTimes.push(totalMs - busyMs);
    busyMs = totalMs;
    return reply;
  });

  const usage = new RedisUsage(usageOptions({ clock: systemClock, runner }));
  const firstDay = Date.now();
  for (let day = 0; day < DAYS; day++) {
    const time = firstDay + day * DAY_MS;
    const period = periodAt(time, 'mo', DEFAULT_CALENDAR);
    const name = formatTotal({ limit: 'monthly', isMoney: false, ...period });
    const terms = { limit: 'monthly', day: dateAt(time, 'UTC'), plan: 'pro', quota: 1_000_000 };
    const details = hasBreakdown ? { terms } : { customer: undefined };
    for (let customer = 0; customer < CUSTOMERS / SCALE; customer++) {
      if (!activity.isActive(customer, day)) continue;
      usage.add(name, { ...usageOf(customer, activity), ...details });
    }
    await usage.signOff();
  }
  await usage.stop();

  const withUsage = await usedMemory();
  await client.flushall();
  const bytes = (withUsage - (await usedMemory())) * SCALE;
  client.disconnect();
  return { bytes, callTimes: callTimes.sort((a, b) => a - b) };
}

function printRow(cells: readonly string[]): void {
  process.stdout.write(`| ${cells.join(' | ')} |\n`);
}

new Command('npm run bench -- usage').description('Measures what usage costs Redis.').parse();

printRow(['activity', 'totals', 'breakdowns', 'one call: median', 'one call: p99']);
printRow(['---', '---:', '---:', '---:', '---:']);
for (const activity of ACTIVITIES) {
  const totals = await measure(activity, false);
  const { bytes, callTimes } = await measure(activity, true);
  const memory = [totals.bytes, bytes - totals.bytes].map((size) => `${Math.round(size / 1e6)} MB`);
  const times = [0.5, 0.99].map(
    (share) => `${callTimes[Math.floor(callTimes.length * share)]?.toFixed(1)} ms`,
  );
  printRow([activity.name, ...memory, ...times]);
}
