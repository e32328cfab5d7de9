/**
 * The open marks in a sample: Redis does not know yet whether usage is missing, because a process
 * may still deliver it. Such a mark applies to all limits, so each content needs its own Redis.
 */
import assert from 'node:assert/strict';
import { eventually } from '../time/eventually.ts';
import type { Client, Content } from './content.ts';
import { SOON, WRITTEN_AT } from './content.ts';
import { readUsage, waitForUnits } from './usage.ts';

const LIMIT = 'open-mark';
const limits = { [LIMIT]: { key: 'header:x-api-key', rate: '100/1mo' } };
const UNITS = 2;
const END_OF_JUNE = Date.parse('2026-07-01T00:00:00Z');
/** Writing and checking take real time, which must stay below this. */
const TOLERANCE_MS = 600_000;

async function storeUsage(sluice: Client): Promise<void> {
  await sluice.spend(`/${LIMIT}`, 'client', UNITS);
  await waitForUnits(sluice, LIMIT, UNITS);
}

async function isMarked(sluice: Client): Promise<boolean> {
  return Boolean((await readUsage(sluice, LIMIT)).incompleteSince);
}

/**
 * Asserts that the usage is marked from the time of the sample until the Unix time `until`. An
 * acknowledgment must end a lasting mark, but not an open mark.
 */
async function assertMark(sluice: Client, state: 'open' | 'lasting', until: number): Promise<void> {
  const { usage, incompleteSince, incompleteUntil } = await readUsage(sluice, LIMIT);
  assert.partialDeepStrictEqual(usage, [{ units: UNITS }]);
  assert.ok(incompleteSince && incompleteUntil, 'the usage has lost its mark');
  assert.ok(Math.abs(Date.parse(incompleteSince) - WRITTEN_AT) < TOLERANCE_MS, incompleteSince);
  assert.ok(Math.abs(Date.parse(incompleteUntil) - until) < TOLERANCE_MS, incompleteUntil);

  await sluice.admin('POST', `/v1/limits/${LIMIT}/usage/acknowledgments`, { period: '2026-06-25' });
  assert.equal(await isMarked(sluice), state === 'open', `the mark is not ${state}`);
}

/** A process in `usage-processes` whose crash only the instance of the check will notice. */
export const UNNOTICED_CRASH: Content = {
  name: 'unnoticed-crash',
  limits,
  write: storeUsage,
  check: (sluice) => assertMark(sluice, 'open', SOON),
  checkNextMonth: (sluice) => assertMark(sluice, 'open', END_OF_JUNE),
};

/** A crashed process in `usage-unaccounted`. Its mark becomes lasting after an hour. */
export const UNACCOUNTED_PROCESS: Content = {
  name: 'unaccounted-process',
  limits,
  async write(sluice, deployment) {
    await storeUsage(sluice);
    await deployment.crash();
    const next = await deployment.start();
    await eventually('the crash is noticed', () => isMarked(next), { every: 500 });
  },
  check: (sluice) => assertMark(sluice, 'open', WRITTEN_AT),
  checkNextMonth: (sluice) => assertMark(sluice, 'lasting', WRITTEN_AT),
};

/** A backup saves an open mark as a lasting mark of its time span. */
export const OPEN_MARK_IN_BACKUP: Content = {
  name: 'open-mark',
  limits,
  write: UNACCOUNTED_PROCESS.write,
  check: (sluice) => assertMark(sluice, 'lasting', WRITTEN_AT),
};

/**
 * A failover in `usage-suspected-loss`, which a crashed process has not acknowledged. The mark is
 * open for ten seconds, so a slow machine may write a lasting mark instead.
 */
export const SUSPECTED_LOSS: Content = {
  name: 'suspected-loss',
  limits,
  async write(sluice, deployment) {
    const { redis } = deployment;
    assert.ok(redis);
    await storeUsage(sluice);
    await deployment.crash();

    // With a new run ID and a past as a replica, the server looks like a promoted replica.
    await redis.restart();
    await redis.cli('REPLICAOF', '127.0.0.1', String(redis.port));
    await redis.cli('REPLICAOF', 'NO', 'ONE');
    const next = await deployment.start();
    await eventually('the failover is noticed', () => isMarked(next));
  },
  check: (sluice) => assertMark(sluice, 'lasting', WRITTEN_AT),
  checkNextMonth: (sluice) => assertMark(sluice, 'lasting', WRITTEN_AT),
};
