/**
 * The target `requests` of `npm run fuzz`: searches for the request that costs the most CPU time.
 * It tries random shapes in each place, and then varies the most expensive ones. The seed
 * determines only the first step, so a failure prints its shape.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { seededRandom } from '../../src/base/random.ts';
import { chosenSeed, randomRuns } from '../support/inputs/random-runs.ts';
import type { RepeatingShape } from './expensive-requests.ts';
import { maxCpuMsOf, PLACES, RULE_SETS, startBench } from './expensive-requests.ts';

const SHAPES_PER_PLACE = randomRuns(12);
const VARIATIONS = randomRuns(160);
/** The search varies the most expensive shapes of this many places. */
const LEADING_PLACES = 8;
const MAX_PIECE_LENGTH = 40;

/** Texts that make some parser or decoder work, in Latin-1. */
const FRAGMENTS = [
  ...'aA1 ,;&=+./"\\[]%',
  'q=',
  '[a]',
  '.php',
  '/..',
  'ey.e',
  '%00',
  '%25',
  '%2F',
  '%FF',
  '%C3%89',
  '%u0061',
  '%uD800',
  '\\ud800',
  '\\101',
  '\xff',
  // U+00C9 has a lower case, U+00A0 is trimmed, and U+0301 is a combining mark.
  '\xc3\x89',
  '\xc2\xa0',
  '\xcc\x81',
  // U+FDFA decomposes into 18 characters.
  '\xef\xb7\xba',
  '%EF%B7%BA',
];
/** The long ends give a path many readings. */
const ENDS = ['', '%', '%FF', '=', '%00a', '/a.php/b.php/c.php/x%2Fy.a.b.c', '/;a/..;/a.php/b.c.d'];
const PARTS = [1, 2, 30, 98, 1_000, 20_000];

/** A measured request. */
interface Find {
  readonly shape: RepeatingShape;
  readonly status: number;
  readonly cpuMs: number;
}

const random = seededRandom(chosenSeed);

function pick<T>(choices: readonly T[]): T {
  const choice = choices[random.below(choices.length)];
  assert(choice !== undefined, 'there is something to choose from');
  return choice;
}

function namesOf<Name extends string>(table: Record<Name, unknown>): Name[] {
  return Object.keys(table) as Name[];
}

function randomShape(place: RepeatingShape['place']): RepeatingShape {
  return {
    place,
    rules: pick(namesOf(RULE_SETS)),
    entry: PLACES[place].encoding === 'body' ? 'proxy' : pick(['proxy', 'forward auth'] as const),
    parts: pick(PARTS),
    piece: pick(FRAGMENTS) + pick(['', pick(FRAGMENTS)]),
    end: pick(ENDS),
  };
}

/** Changes one property of a shape. */
function varied(shape: RepeatingShape): RepeatingShape {
  const { rules, entry, parts, piece, end } = randomShape(shape.place);
  const longer = (shape.piece + pick(FRAGMENTS)).slice(-MAX_PIECE_LENGTH);
  const change = pick([{ rules }, { entry }, { parts }, { end }, { piece }, { piece: longer }]);
  return { ...shape, ...change };
}

/** Returns the share of its bound that a request has used. */
function shareOf({ shape, cpuMs }: Find): number {
  return cpuMs / maxCpuMsOf(shape);
}

test('no request exceeds its CPU time under ten rules', async (t) => {
  await using bench = await startBench();
  const worst = new Map<RepeatingShape['place'], Find>();
  const ranking = (): Find[] => [...worst.values()].sort((a, b) => shareOf(b) - shareOf(a));
  const isWorst = (find: Find): boolean => {
    const known = worst.get(find.shape.place);
    return known === undefined || shareOf(find) > shareOf(known);
  };

  const attempt = async (shape: RepeatingShape): Promise<void> => {
    if (!isWorst({ shape, ...(await bench.measure(shape, 1)) })) return;

    // One attempt may include compilation, or the collection of earlier garbage.
    const confirmed = { shape, ...(await bench.measure(shape, 2)) };
    if (isWorst(confirmed)) worst.set(shape.place, confirmed);
  };

  for (const place of namesOf(PLACES)) {
    for (let i = 0; i < SHAPES_PER_PLACE; i++) await attempt(randomShape(place));
  }
  for (let i = 0; i < VARIATIONS; i++) {
    await attempt(varied(pick(ranking().slice(0, LEADING_PLACES)).shape));
  }

  for (const find of ranking()) t.diagnostic(JSON.stringify(find));
  const tooExpensive = ranking().filter((find) => shareOf(find) > 1);
  assert.deepEqual(tooExpensive, []);
});
