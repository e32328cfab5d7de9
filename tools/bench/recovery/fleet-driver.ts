/** Runs some of the instances of `large-fleet.ts`. Each has its own connection and heartbeat. */
import assert from 'node:assert/strict';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { importLibrary, limitOptions } from './instances.ts';
import type { FleetCommand, FleetReport, FleetSettings } from './messages.ts';

const { checkout, urls }: FleetSettings = JSON.parse(process.argv[2] ?? '');
const createLimiter = await importLibrary(checkout);
const limiters = urls.map((url) => createLimiter({ url }, limitOptions('hourly')));

async function connect(): Promise<number[]> {
  const decisions = await Promise.all(limiters.map((limiter) => limiter.take('connect')));
  return decisions.map(({ remaining }) => remaining);
}

async function use(keys: readonly string[]): Promise<number[]> {
  const remaining: number[] = [];
  for (const [index, key] of keys.entries()) {
    const limiter = limiters[index % limiters.length] ?? assert.fail('an instance is missing');
    remaining.push((await limiter.take(key)).remaining);
    // A fallback does not wait for anything, so this loop would block the timers of the instances.
    await nextIteration();
  }
  return remaining;
}

process.on('disconnect', () => process.exit());
process.on('message', async (command: FleetCommand) => {
  const remaining = await (command.kind === 'connect' ? connect() : use(command.keys));
  process.send?.({ remaining: [...new Set(remaining)] } satisfies FleetReport);
});
