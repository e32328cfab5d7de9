/**
 * Compares the CPU time per request and the latency of Sluice and other proxies on this machine.
 *
 * Prints a Markdown table to stdout and progress to stderr, and writes every sample to the JSON
 * file after each scenario.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { Command } from 'commander';
import { createCertificates } from '../../test/support/inputs/certificates.ts';
import { startRedis } from '../../test/support/servers/redis.ts';
import { findServer } from '../../test/support/servers/servers.ts';
import { wholeNumberFrom } from '../whole-number.ts';
import { formatAddedLatency } from './added-latency.ts';
import type { Setting } from './contestant.ts';
import { startNginxUpstream } from './contestants/nginx.ts';
import { startSluice } from './contestants/sluice.ts';
import { describeCommit, describeMachine } from './machine.ts';
import type { Bench, Prepared } from './measure.ts';
import { prepare } from './measure.ts';
import { formatPlot } from './plot.ts';
import { installServers, LATENCY_SERVERS } from './programs.ts';
import type { Results, ScenarioResult } from './results.ts';
import { formatTable, LATEST_RESULTS, reportsOf, writeResults } from './results.ts';
import type { Scenario } from './scenarios.ts';
import { LATENCY_SCENARIO, SCENARIOS } from './scenarios.ts';
import { measureSharings } from './sharing/measure-sharings.ts';

const DEFAULT_ROUNDS = 3;
/** A p99 varies much more between rounds than CPU time does. */
const DEFAULT_LATENCY_ROUNDS = 15;

interface Options {
  readonly rounds?: number;
  readonly duration: number;
  readonly only: string;
  readonly before?: string;
  readonly json: string;
  readonly plot?: string;
  readonly sharing?: true;
  readonly latency?: true;
}

const options = new Command('npm run bench -- proxies')
  .description('Compares the CPU time per request and the latency of Sluice and other proxies.')
  .option(
    '--rounds <number>',
    `measurements of each proxy (default: ${DEFAULT_ROUNDS}; ` +
      `with --latency: ${DEFAULT_LATENCY_ROUNDS})`,
    wholeNumberFrom(1),
  )
  .option('--duration <seconds>', 'duration of a measurement', wholeNumberFrom(1), 2)
  .option('--only <words>', 'IDs of scenarios and parts of names of proxies, with commas', '')
  .option('--before <folder>', 'compare only Sluice, with another checkout')
  .option('--json <file>', 'a file for all samples', LATEST_RESULTS)
  .option('--plot <file>', 'draw the table as an SVG image')
  .option('--sharing', 'compare the sharing strategies instead; takes --rounds and --json')
  .option('--latency', 'measure added latency instead; takes --rounds, --duration and --json')
  .parse()
  .opts<Options>();

function chosen(): readonly Scenario[] {
  if (options.latency) return [LATENCY_SCENARIO];

  const { before } = options;
  const only = options.only.split(',').filter(Boolean);
  const ids = only.filter((word) => SCENARIOS.some(({ id }) => id === word));
  const names = only.filter((word) => !ids.includes(word)).map((word) => word.toLowerCase());
  const scenarios = SCENARIOS.filter(({ id }) => ids.length === 0 || ids.includes(id)).map(
    (scenario) => ({
      ...scenario,
      proxies:
        before === undefined
          ? Object.fromEntries(
              Object.entries(scenario.proxies).filter(
                ([name]) =>
                  names.length === 0 || names.some((word) => name.toLowerCase().includes(word)),
              ),
            )
          : {
              before: (setting: Setting) => startSluice({ ...setting, checkout: before }),
              after: startSluice,
            },
    }),
  );
  return scenarios.filter(({ proxies }) => Object.keys(proxies).length > 0);
}

function say(line: string): void {
  process.stderr.write(`${line}\n`);
}

/**
 * Measures the proxies of a scenario one after another, so that a change of the machine's load
 * affects them alike. Each round starts with the next proxy, because the position in a round
 * affects a result.
 */
async function runScenario(
  bench: Bench,
  scenario: Scenario,
  rounds: number,
  result: ScenarioResult,
): Promise<void> {
  await bench.redis.cli('FLUSHALL');
  const prepared = new Map<string, Prepared>();
  const attempt = async (name: string, action: () => Promise<void>): Promise<void> => {
    await action().catch((error: unknown) => {
      const reason = error instanceof Error ? error.message : String(error);
      say(`${scenario.id}, ${name}: FAILED: ${reason}`);
      process.exitCode = 1;
    });
  };
  try {
    for (const [name, start] of Object.entries(scenario.proxies)) {
      await attempt(
        name,
        async () => void prepared.set(name, await prepare(bench, scenario, start)),
      );
    }
    const proxies = [...prepared];
    for (let round = 0; round < rounds; round++) {
      const first = round % proxies.length;
      for (const [name, proxy] of [...proxies.slice(first), ...proxies.slice(0, first)]) {
        await attempt(name, async () => {
          const sample = await proxy.sample();
          const samples = result.proxies[name];
          if (samples !== undefined) samples[round] = sample;
          const { proxyMicros, redisMicros, requestsPerSecond, p50Ms, p99Ms, residentMb } = sample;
          say(
            `${scenario.id}, ${name}: ${proxyMicros.toFixed(1)} + ${redisMicros.toFixed(1)} µs, ` +
              `${Math.round(requestsPerSecond)}/s, ` +
              `median ${p50Ms.toFixed(2)} ms, p99 ${p99Ms.toFixed(1)} ms, ` +
              `${Math.round(residentMb)} MB`,
          );
        });
      }
    }
  } finally {
    for (const proxy of prepared.values()) await proxy.stop();
  }
}

async function main(rounds: number): Promise<void> {
  const { duration: seconds } = options;
  const scenarios = chosen();
  if (scenarios.length === 0)
    throw new Error(
      `--only matches nothing; scenarios: ${SCENARIOS.map(({ id }) => id).join(', ')}`,
    );
  installServers(options.latency ? LATENCY_SERVERS : ['--bench']);
  if (!options.latency && findServer('traefik') === undefined) {
    say('Traefik is not installed, and is skipped.');
  }
  const dir = mkdtempSync(join(tmpdir(), 'sluice-bench-'));
  const upstreamDir = join(dir, 'upstream');
  mkdirSync(upstreamDir);
  const certificate = await createCertificates();
  try {
    await using redis = await startRedis();
    const upstream = await startNginxUpstream(upstreamDir);
    try {
      const bench: Bench = { dir, certificate, redis, upstream, seconds };
      const results: Results = {
        machine: `${describeMachine()}, commit ${describeCommit()}`,
        seconds,
        scenarios: scenarios.map(({ id, title, proxies }) => ({
          id,
          title,
          proxies: Object.fromEntries(
            Object.keys(proxies).map((name) => [name, new Array(rounds).fill(null)]),
          ),
        })),
      };
      mkdirSync(dirname(options.json), { recursive: true });
      for (const [i, scenario] of scenarios.entries()) {
        const result = results.scenarios[i];
        if (result !== undefined) await runScenario(bench, scenario, rounds, result);
        writeResults(options.json, results);
      }
      const reports = reportsOf(results);
      const table = options.latency ? formatAddedLatency(results) : formatTable(reports);
      process.stdout.write(`${table}\n`);
      if (options.plot !== undefined) writeFileSync(options.plot, formatPlot(reports));
    } finally {
      await upstream.stop();
    }
  } finally {
    rmSync(dir, { recursive: true, force: true });
    certificate.remove();
  }
}

for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130));
const rounds = options.rounds ?? (options.latency ? DEFAULT_LATENCY_ROUNDS : DEFAULT_ROUNDS);
const run = options.sharing ? measureSharings(rounds, options.json) : main(rounds);
await run.catch((error: unknown) => {
  say(error instanceof Error ? error.message : String(error));
  process.exitCode = 1;
});
