/**
 * `npm run -s simulate`: plays random histories with the shipped limiter, and reports violated
 * guarantees.
 */
import { Command, Option } from 'commander';
import { systemClock } from '../../src/base/clock.ts';
import type { DrawOptions } from '../../test/support/simulator/draw-history.ts';
import type { History } from '../../test/support/simulator/history.ts';
import { playHistory } from '../../test/support/simulator/play-history.ts';
import type { Scenario, SeedsReport } from '../../test/support/simulator/scenarios.ts';
import { SCENARIO_NAMES, SCENARIOS } from '../../test/support/simulator/scenarios.ts';
import { shrinkHistory } from '../../test/support/simulator/shrink-history.ts';

interface Options extends DrawOptions {
  readonly seed: number;
  readonly count: number;
  readonly scenario?: readonly string[];
  readonly shrink?: true;
  readonly bail?: true;
  readonly json?: true;
}

/** A history that violates guarantees. */
interface Finding {
  readonly scenario: Scenario;
  readonly history: History;
  readonly violations: readonly string[];
}

const unhandled = new Set<string>();
process.on('unhandledRejection', (error) => unhandled.add(`unhandled rejection: ${error}`));

const options = new Command('simulate')
  .description(
    'Plays random histories with the shipped limiter and Lua scripts, and checks the guarantees.',
  )
  .option('--seed <number>', 'the first seed', Number, 1)
  .option('--count <number>', 'number of seeds, each with a history of each scenario', Number, 100)
  .addOption(new Option('--scenario <names...>', 'only these scenarios').choices(SCENARIO_NAMES))
  .option('--bail', 'stop at the first seed with a violation')
  .option('--json', 'print only the seeds with violations, as JSON')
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
  { check }: Scenario,
  history: History,
  trace?: (line: string) => void,
): Promise<readonly string[]> {
  unhandled.clear();
  const violations = check(history, await playHistory(history, trace));
  // Rejections without a handler are reported at the end of the iteration.
  await new Promise<void>((resolve) => systemClock.endOfIteration(resolve));
  return [...violations, ...unhandled];
}

/** Plays the histories of a seed until one of them violates a guarantee. */
async function findingOf(seed: number, options: Options): Promise<Finding | undefined> {
  for (const scenario of SCENARIOS) {
    if (options.scenario?.includes(scenario.name) === false) continue;
    const history = scenario.draw(seed, options);
    if (history === undefined) continue;

    const violations = await violationsOf(scenario, history);
    if (violations.length > 0) return { scenario, history, violations };
  }
  return undefined;
}

/** Prints the first violation of each kind. */
async function simulate(options: Options): Promise<boolean> {
  const { seed, count, bail, json } = options;
  const kinds = new Set<string>();
  const failed: number[] = [];
  let played = 0;
  while (played < count && !(bail && failed.length > 0)) {
    const current = seed + played;
    const finding = await findingOf(current, options);
    played += 1;
    if (finding === undefined) continue;

    failed.push(current);
    for (const text of finding.violations) {
      if (!json && !kinds.has(kindOf(text))) process.stdout.write(`seed ${current}: ${text}\n`);
      kinds.add(kindOf(text));
    }
  }

  const report: SeedsReport = { played, failed };
  const summary = `${played} seeds from ${seed} on, ${failed.length} with violations`;
  process.stdout.write(`${json ? JSON.stringify(report) : summary}\n`);
  return failed.length === 0;
}

async function shrink(options: Options): Promise<boolean> {
  const finding = await findingOf(options.seed, options);
  const first = finding?.violations[0];
  if (finding === undefined || first === undefined) return simulate({ ...options, count: 1 });

  const { scenario, history } = finding;
  const fails = async (shorter: History): Promise<boolean> =>
    (await violationsOf(scenario, shorter)).some((text) => kindOf(text) === kindOf(first));
  const shortest = await shrinkHistory(history, fails);
  const lines: string[] = [];
  const violations = await violationsOf(scenario, shortest, (line) => lines.push(line));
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
