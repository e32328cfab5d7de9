/** With the usage of earlier lines, the exact strategies decide as `sluice replay` does. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import { configOfHistory } from '../../../test/support/simulator/history.ts';
import { readBusiestPeriod } from '../busiest-period.ts';
import { simulate } from '../simulate.ts';

const folder = temporaryFolder('lab-usage');

/** The busiest period begins ten seconds before the end of a month. */
const STARTS_AT = Date.parse('2026-03-31T23:59:50Z');
const SECONDS = 20;

function line(address: string, second: number): string {
  const [, day, month, year, time] = new Date(STARTS_AT + second * 1_000).toUTCString().split(' ');
  return `${address} - - [${day}/${month}/${year}:${time} +0000] "GET / HTTP/1.1" 200 5\n`;
}

function eachSecond(from: number, count: number): number[] {
  return Array.from({ length: count }, (_, i) => from + i);
}

/** Reads a log in which a client has earlier requests, and returns five seconds into the period. */
async function ratesOf(limit: object, earlier: readonly number[]) {
  const log = join(folder, 'access.log');
  const lines = [
    ...earlier.map((second) => line('203.0.113.7', second)),
    line('203.0.113.8', 0),
    ...eachSecond(5, SECONDS - 5).map((second) => line('203.0.113.7', second).repeat(2)),
  ];
  writeFileSync(log, lines.join(''));
  const { rates } = await readBusiestPeriod({
    config: configOfHistory({ instances: 1, nodes: 0 }, { limit }),
    logs: [log],
    pattern: undefined,
    host: undefined,
    durationMs: SECONDS * 1_000,
    roundTripMs: 1,
    progress: () => {},
  });
  return rates;
}

const BUCKET = { algorithm: 'token-bucket', burst: 10 };

describe('usage before the busiest period', () => {
  for (const [name, limit, earlier] of [
    ['a short sliding window', { rate: '18/15s' }, eachSecond(-20, 20)],
    ['a sliding window of a minute', { rate: '65/1m' }, eachSecond(-60, 60)],
    // A bucket of 24 hours ends at midnight.
    ['a long sliding window', { rate: '9/35d' }, [...eachSecond(-35.5 * 86_400, 4), -900, -60]],
    ['a fixed window', { rate: '15/1h', algorithm: 'fixed-window' }, eachSecond(-600, 12)],
    ['a monthly quota', { rate: '15/1mo' }, eachSecond(-600, 12)],
    ['a daily quota', { rate: '15/1d', calendar: { timeZone: 'Asia/Tokyo' } }, eachSecond(-60, 9)],
    ['a fast token bucket', { ...BUCKET, rate: '25/1m' }, eachSecond(-20, 20)],
    ['a slow token bucket', { ...BUCKET, rate: '1/1h' }, eachSecond(-3_590, 8)],
  ] as const) {
    it(`expires on time in ${name}`, async () => {
      for (const { title, traffic } of await ratesOf(limit, earlier)) {
        const deniedByReplay = Number(/over the limit (\d+)/.exec(title)?.[1]);
        assert.ok(deniedByReplay > 0, title);

        for (const sharing of ['redis', 'leader', 'random-leaders'] as const) {
          const run = { scenario: traffic, sharing, instances: 3, interval: '100ms', seed: 1 };
          const { allowedPerSecond, excess, falseDenials } = await simulate(run);

          const allowed = Math.round((allowedPerSecond * traffic.durationMs) / 1_000);
          assert.deepEqual(
            { sharing, denied: traffic.requests.length - allowed, excess, falseDenials },
            { sharing, denied: deniedByReplay, excess: 0, falseDenials: 0 },
          );
        }
      }
    });
  }
});
