/**
 * The guarantees of docs/reference/costs.md in random histories with several keys, endpoints,
 * disconnects, timeouts and graceful restarts. The expected numbers come from the records of the
 * upstream.
 *
 * To repeat a history, set SLUICE_SEED to the seed in the name of its test.
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { TokenCounts } from '../../support/inputs/llm-formats.ts';
import {
  ALL_ENDPOINTS,
  BOUNDED_ENDPOINTS,
  MODEL,
  totalOf,
} from '../../support/inputs/llm-formats.ts';
import { randomSeeds } from '../../support/inputs/random-runs.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { Ending } from './history.ts';
import { drawCallHistory, ENDINGS, HONEST_KEYS, onlyKey } from './history.ts';
import type { Result } from './play.ts';
import { play } from './play.ts';
import type { Work } from './provider.ts';

interface Tariff {
  readonly name: string;
  /** A limit that no history reaches. */
  readonly limit: object;
  readonly unitsOf: (tokens: TokenCounts) => number;
}

const TARIFFS: readonly Tariff[] = [
  {
    name: 'tokens with auto',
    limit: { rate: '100000000/1mo', cost: 'llm-tokens' },
    unitsOf: totalOf,
  },
  {
    name: 'tokens with max',
    limit: { rate: '100000000/1mo', cost: 'llm-tokens', reserve: 'max' },
    unitsOf: totalOf,
  },
  {
    name: 'money with auto',
    limit: {
      rate: '$1000/1mo',
      cost: {
        'llm-price': { prices: [{ model: MODEL, input: 2.5, cachedInput: 0.25, output: 10 }] },
      },
    },
    // A price per million tokens is the millionths of a dollar per token.
    unitsOf: ({ input, cached, output }) => Math.ceil(2.5 * input + 0.25 * cached + 10 * output),
  },
];

const ENDINGS_WITHOUT_USAGE: readonly Ending[] = [
  'disconnect-without-usage',
  'header-timeout',
  'body-timeout',
  'cut',
];

/** A single call can exceed the first quota. The second one needs many parallel calls. */
const SMALL_QUOTAS = [800, 6_000];

describe('charges in random histories', { concurrency: true }, () => {
  let redis: Redis;
  before(async () => {
    redis = await startRedis();
  });
  after(() => redis.stop());

  for (const seed of randomSeeds(10)) {
    for (const { name, limit, unitsOf } of TARIFFS) {
      it(`${name}: equal the reports, whatever other keys do (seed ${seed})`, async () => {
        const history = drawCallHistory(seed, ALL_ENDPOINTS);
        const [key] = HONEST_KEYS;
        const [together, alone] = await Promise.all([
          play(history, limit, redis),
          // In another order, what the key itself has taught the estimates differs too.
          play(onlyKey(history, key).toReversed(), limit, redis),
        ]);

        assertEveryEndingOccurred(together);
        assertBillsMatchReports(together, unitsOf);
        assertBillsMatchReports(alone, unitsOf);
        assert.deepEqual(together.bills.get(key), alone.bills.get(key));
      });
    }

    for (const quota of SMALL_QUOTAS) {
      it(`max: the upstream generates at most ${quota} tokens (seed ${seed})`, async () => {
        const cost = { 'llm-tokens': { maxOutput: 300 } };
        const limit = { rate: `${quota}/1mo`, cost, reserve: 'max' };
        const result = await play(drawCallHistory(seed, BOUNDED_ENDPOINTS), limit, redis);

        const generated = [...result.bills.keys()].map((key) =>
          sumOf(result, key, (work) => totalOf(work.generated)),
        );
        assert.ok(Math.max(...generated) <= quota, `generated: ${generated}`);
        assertBillsMatchReports(result, totalOf);

        assert.ok(Math.max(...generated) > quota / 2, `generated only ${generated}`);
        assert.ok(
          result.calls.some(({ status }) => status === 429),
          'no request was throttled',
        );
      });
    }
  }
});

function assertBillsMatchReports(result: Result, unitsOf: Tariff['unitsOf']): void {
  for (const { call, status, work } of result.calls) {
    if (work === undefined) assert.ok(status === 400 || status === 429, `${status}: ${call.body}`);
  }

  for (const [key, bill] of result.bills) {
    const interrupted = result.calls.filter(
      ({ call, work }) =>
        call.key === key && work !== undefined && ENDINGS_WITHOUT_USAGE.includes(call.ending),
    );
    const units = sumOf(result, key, (work) => unitsOf(work.reported));
    assert.deepEqual(
      { key, ...bill },
      {
        key,
        units,
        estimatedUnits: bill.estimatedUnits,
        estimatedRequests: interrupted.length,
        charged: units + bill.estimatedUnits,
      },
    );
  }
}

/** Without this, a gateway that refuses most requests would have all properties. */
function assertEveryEndingOccurred({ calls }: Result): void {
  const forwarded = calls.filter(({ work }) => work !== undefined);
  assert.ok(forwarded.length > 0.8 * calls.length, `only ${forwarded.length} were forwarded`);
  assert.deepEqual(new Set(forwarded.map(({ call }) => call.ending)), new Set(ENDINGS));
  assert.ok(
    forwarded.some(({ call, hasSeenRestart }) => hasSeenRestart && call.ending.startsWith('disc')),
    'no instance has shut down after a disconnect',
  );
}

/** Adds up a number over the calls of a key that have reached the upstream. */
function sumOf({ calls }: Result, key: string, numberOf: (work: Work) => number): number {
  let sum = 0;
  for (const { call, work } of calls) {
    if (call.key === key && work !== undefined) sum += numberOf(work);
  }
  return sum;
}
