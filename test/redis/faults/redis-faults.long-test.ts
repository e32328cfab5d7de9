/**
 * Sluice keeps its guarantees while a real Redis Cluster or real sentinels suffer overlapping
 * faults. test/README.md lists what must hold, and explains how to repeat a failure.
 */
import { describe, it } from 'node:test';
import { randomSeeds } from '../../support/inputs/random-runs.ts';
import { noNetwork } from '../../support/machine/network.ts';
import { REDIS_SERVER } from '../../support/servers/redis.ts';
import { playSchedule } from './play-schedule.ts';
import { randomSchedule } from './random-schedule.ts';
import { SAVED_SCHEDULES } from './saved-schedules.ts';
import { RepairError } from './store.ts';

const SEEDS = 3;
const ROUNDS = 6;

const skip = noNetwork ?? (REDIS_SERVER === 'redis-6.2' && 'needs the host names of Redis 7');

describe('saved faults of Redis', { skip }, () => {
  for (const [name, schedule] of Object.entries(SAVED_SCHEDULES)) {
    it(name, (t) => playSchedule(schedule, (line) => t.diagnostic(line)));
  }
});

describe('random faults of Redis', { skip }, () => {
  for (const seed of randomSeeds(SEEDS)) {
    for (const kind of ['cluster', 'sentinel'] as const) {
      it(`${kind}, seed ${seed}`, async (t) => {
        const schedule = randomSchedule(kind, seed, ROUNDS);
        try {
          await playSchedule(schedule, (line) => t.diagnostic(line));
        } catch (error) {
          t.diagnostic(`the schedule: ${JSON.stringify(schedule)}`);
          if (!(error instanceof RepairError)) throw error;

          // Some combinations of faults destroy Redis, such as the loss of both disks of a shard.
          t.skip(error.message);
        }
      });
    }
  }
});
