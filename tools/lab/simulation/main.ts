/**
 * `npm run -s simulate`: plays random histories with the shipped limiter, and reports violated
 * guarantees.
 */
import { Command } from 'commander';
import { systemClock } from '../../../src/core/clock.ts';
import { checkHistory } from './check-history.ts';
import type { DrawOptions } from './draw-history.ts';
import { drawHistory } from './draw-history.ts';
import type { History } from './history.ts';
import { playHistory } from './play-history.ts';
import { shrinkHistory } from './shrink-history.ts';

interface Options extends DrawOptions {
  readonly seed: number;
  readonly count: number;
  readonly shrink?: true;
}

const unhandled = new Set<string>();
process.on('unhandledRejection', (error) => unhandled.add(`unhandled rejection: ${error}`));

const options = new Command('simulate')
  .description(
    'Plays random histories with the shipped limiter and Lua scripts, and checks the guarantees.',
  )
  .option('--seed <number>', 'seed of the first history', Number, 1)
  .option('--count <number>', 'number of histories', Number, 100)
  .option(
    '--shrink',
    'print the shortest history of the seed that fails in the same way, with its trace',
  )
  .option('--algorithm <name>', 'only limits with this algorithm')
  .option('--lease <auto|none>', 'only limits with or without leases')
  .option('--sharing <name>', 'redis, leader or random-leaders', 'redis')
  .option('--disturbances <list>', 'only these, such as "crash,redis hangs"', (list) =>
    list.split(','),
  )
  .parse()
  .opts<Options>();
process.exitCode = (await (options.shrink ? shrink(options) : simulate(options))) ? 0 : 1;

async function violationsOf(
  history: History,
  trace?: (line: string) => void,
): Promise<readonly string[]> {
  unhandled.clear();
  const violations = checkHistory(history, await playHistory(history, trace));
  // Rejections without a handler are reported at the end of the turn.
  await new Promise<void>((resolve) => systemClock.endOfTurn(resolve));
  return [...violations, ...unhandled];
}

/** Prints the first violation of each kind. */
async function simulate({ seed, count, ...draw }: Options): Promise<boolean> {
  const kinds = new Set<string>();
  let failed = 0;
  for (let i = seed; i < seed + count; i++) {
    const violations = await violationsOf(drawHistory(i, draw));
    if (violations.length > 0) failed += 1;
    for (const text of violations) {
      if (!kinds.has(kindOf(text))) process.stdout.write(`seed ${i}: ${text}\n`);
      kinds.add(kindOf(text));
    }
  }
  process.stdout.write(`${count} histories from seed ${seed} on, ${failed} with violations\n`);
  return failed === 0;
}

async function shrink({ seed, ...draw }: Options): Promise<boolean> {
  const history = drawHistory(seed, draw);
  const [first] = await violationsOf(history);
  if (first === undefined) return simulate({ ...draw, seed, count: 1 });
  const fails = async (shorter: History): Promise<boolean> =>
    (await violationsOf(shorter)).some((text) => kindOf(text) === kindOf(first));
  const shortest = await shrinkHistory(history, fails);
  const lines: string[] = [];
  const violations = await violationsOf(shortest, (line) => lines.push(line));
  const { events, ...rest } = shortest;
  process.stdout.write(
    `${JSON.stringify(rest)}\n${events.map((event) => `${JSON.stringify(event)}\n`).join('')}\n`,
  );
  process.stdout.write(`${lines.join('\n')}\n\n${violations.join('\n')}\n`);
  return false;
}

/** Violations that differ only in their numbers are of the same kind. */
function kindOf(violation: string): string {
  return violation.replace(/[\d.]+/g, '#');
}
