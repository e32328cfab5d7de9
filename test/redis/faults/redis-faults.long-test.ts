/**
 * Three gateways keep their guarantees while a real Redis Cluster or real sentinels suffer
 * overlapping faults. Each host is a network namespace without a default route, so the test needs
 * root, `ip` and `nft`, and is skipped without them.
 *
 * In each round, clients first use half of their quota. The test then injects up to five faults of
 * `schedule.ts`, such as crashes, network partitions, takeovers and new IP addresses. It checks the
 * gateways, repairs Redis as an operator would, and checks them again. During a fault, a 503 is
 * often correct, so the standard is a fresh client: a new client of Redis with the seeds, the
 * password and the network partitions of the gateway.
 *
 * - Liveness: A gateway never stays behind its fresh client for 20 seconds. It is behind while that
 *   client can write to more slots.
 * - Agreement: If their fresh clients write to the same servers, gateways share new counters within
 *   20 seconds.
 * - Safety: A client that rests during the faults gets exactly its quota. A busy client gets no
 *   more than docs/concepts/guarantees.md allows.
 * - Response: Each request gets a 200, 429 or 503 within 10 seconds.
 * - Crash: No gateway exits or logs an internal error.
 * - Resources: A gateway has at most 25 sockets to Redis, and logs at most two lines per second on
 *   average.
 *
 * The test plays `saved-schedules.ts`, and then random schedules. A round takes about half a
 * minute. To run all of them, or only one:
 *
 *     npm run test:long -- redis-faults
 *     SLUICE_SEED=14 npx node --test --test-name-pattern='cluster, seed 14$' \
 *       test/redis/faults/redis-faults.long-test.ts
 *
 * A seed determines the faults, but not their exact timing or the winner of an election. A failure
 * prints the history, the end of each gateway's log, and the schedule. Copy the failing round to
 * the saved schedules, and remove the steps that the failure does not need. If Redis itself does
 * not recover from a random round, the rest of that schedule is skipped.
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
