/**
 * `npm run fuzz`: repeats the fuzz tests with one seed after another until their time is up.
 *
 * Each round runs in new processes. Its inputs therefore depend only on its seed, and a crash or a
 * hang is reported with that seed like any other failure.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { env, execPath, stdout } from 'node:process';
import { Argument, Command, InvalidArgumentError } from 'commander';
import { FLAGS } from './run.ts';

const TARGETS = {
  http1: [
    'test/http/http1/http1-parser.test.ts',
    'test/http/http1/http1-client-connection.test.ts',
    'test/proxy/forwarding/written-messages.test.ts',
  ],
  http2: [
    'test/http/http2/http2-fuzz.test.ts',
    'test/http/http2/http2-request.test.ts',
    'test/http/http2/hpack.test.ts',
  ],
  bodies: ['test/limiter/fuzz.test.ts', 'test/request/body/json-fields.test.ts'],
  requests: ['test/performance/expensive-request-search.ts'],
  responses: ['test/proxy/upstreams/response-fuzz.test.ts'],
};
type Target = keyof typeof TARGETS;

interface Options {
  readonly seconds: number;
  readonly seed: number;
}

const ROOT = join(import.meta.dirname, '../..');
const DEFAULT_SECONDS = 180;
/** fast-check uses 32 bits of a seed. This leaves room for the seeds of later rounds. */
const MAX_FIRST_SEED = 1_000_000_000;

function wholeNumber(text: string): number {
  if (!/^\d+$/.test(text)) throw new InvalidArgumentError('Use a whole number, such as 60.');
  return Number(text);
}

/** Runs the tests of a target once, at full size. Prints their output only if they fail. */
function passesRound(target: Target, seed: number): boolean {
  const round = spawnSync(execPath, [...FLAGS.fuzz, ...TARGETS[target]], {
    cwd: ROOT,
    env: { ...env, SLUICE_RUNS: '1', SLUICE_SEED: String(seed) },
    stdio: ['ignore', 'pipe', 'inherit'],
    maxBuffer: Number.POSITIVE_INFINITY,
  });
  if (round.error !== undefined) throw round.error;

  const hasPassed = round.status === 0;
  if (!hasPassed) stdout.write(round.stdout);
  return hasPassed;
}

/** Runs at least one round, and stops at the first one that fails. Returns whether all passed. */
function fuzz(target: Target, { seconds, seed: firstSeed }: Options): boolean {
  const endsAt = performance.now() + seconds * 1_000;

  for (let seed = firstSeed; ; seed++) {
    if (!passesRound(target, seed)) {
      const command = `npm run fuzz -- ${target} --seed ${seed} --seconds 0`;
      stdout.write(`${target}: seed ${seed} failed. Repeat it with: ${command}\n`);
      return false;
    }
    if (performance.now() >= endsAt) {
      stdout.write(`${target}: seeds ${firstSeed} to ${seed} passed\n`);
      return true;
    }
  }
}

// `node --test` ignores a file that does not exist, so a renamed test would drop out unnoticed.
for (const file of Object.values(TARGETS).flat()) {
  assert.ok(
    existsSync(join(ROOT, file)),
    `${file} does not exist: update TARGETS in tools/test-runner/fuzz.ts`,
  );
}

const allTargets = Object.keys(TARGETS);

new Command('fuzz')
  .description('Repeats the fuzz tests with one seed after another.')
  .addArgument(new Argument('[targets...]').choices(allTargets).default(allTargets, 'all'))
  .option('--seconds <number>', 'duration for each target', wholeNumber, DEFAULT_SECONDS)
  .option('--seed <number>', 'seed of the first round', wholeNumber, randomInt(MAX_FIRST_SEED))
  .action((targets: readonly Target[], options: Options) => {
    stdout.write(`${options.seconds} s for each target, from seed ${options.seed} on\n`);
    for (const target of targets) {
      if (!fuzz(target, options)) process.exitCode = 1;
    }
  })
  .parse();
