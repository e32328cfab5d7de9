/** Usage travels one page at a time if Redis is slow, in virtual time, with the shipped scripts. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { sleep } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import { RedisUsage } from '../../../src/extensions/usage/redis-usage.ts';
import { NO_USAGE } from '../../../src/extensions/usage/usage-counts.ts';
import { RedisData } from '../../support/simulator/redis-data.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';
import { readUsage } from '../../support/stand-ins/stored-usage.ts';
import { KEYS, runnerOf, watermarksOn } from '../../support/stand-ins/watermarked-redis.ts';

const NAME = 'monthly:1699000000-1701600000';
const CUSTOMERS = 1_200;
/** A page that is read has 1,000 keys. */
const READ_PAGES = 2;
/** A page takes longer than the second after which the next transfer is due. */
const PAGE_SECONDS = 3;

/** Starts a process that has usage of many customers, and counts the pages of one script. */
function startWithSlow(slowScript: 'usage_add' | 'usage_read') {
  const clock = new VirtualClock(1_700_000_000_000);
  const data = new RedisData(() => clock.now());
  const pages = { sent: 0, mostUnanswered: 0 };
  let unanswered = 0;
  const runner = runnerOf(async (script, keys, args) => {
    if (script.name === slowScript) {
      pages.sent += 1;
      unanswered += 1;
      pages.mostUnanswered = Math.max(pages.mostUnanswered, unanswered);
      await sleep(clock, PAGE_SECONDS * 1_000);
      unanswered -= 1;
    }
    return data.run(script, keys, args);
  });
  const usage = new RedisUsage({
    clock,
    runner,
    watermarks: watermarksOn({ clock, runner, process: 'a' }),
    keys: KEYS,
    instance: 'a',
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
    telemetry: silentTelemetry,
  });
  for (let i = 0; i < CUSTOMERS; i++) {
    usage.add(NAME, { ...NO_USAGE, key: `key-${i}`, model: '', units: 1 });
  }

  const pass = async (seconds: number): Promise<void> => {
    for (let i = 0; i < seconds; i++) {
      await nextIteration();
      clock.advance(1_000);
    }
    await nextIteration();
  };
  return { usage, pages, pass };
}

it('a slow Redis gets each page of usage once, and one at a time', async () => {
  const { usage, pages, pass } = startWithSlow('usage_add');
  const pagesOf200 = CUSTOMERS / 200;
  await pass(pagesOf200 * PAGE_SECONDS);

  assert.deepEqual(pages, { sent: pagesOf200, mostUnanswered: 1 });
  const units = Array.from(await readUsage(usage, NAME), (row) => row.units);
  assert.deepEqual(units, new Array(CUSTOMERS).fill(1));
});

it('a slow Redis is asked for each page of usage once, and for one at a time', async () => {
  const { usage, pages, pass } = startWithSlow('usage_read');
  await pass(1);
  const rows = readUsage(usage, NAME);
  await pass(10 * PAGE_SECONDS);

  assert.equal([...(await rows)].length, CUSTOMERS);
  assert.deepEqual(pages, { sent: READ_PAGES, mostUnanswered: 1 });
});
