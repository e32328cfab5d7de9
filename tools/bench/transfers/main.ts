/**
 * Measures how long small requests wait beside large transfers, in Sluice and in nginx.
 *
 * Prints a Markdown table to stdout and progress to stderr.
 */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { constants, setPriority, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { Command, Option } from 'commander';
import { createCertificates } from '../../../test/support/inputs/certificates.ts';
import { freePort } from '../../../test/support/machine/free-port.ts';
import { startRedis } from '../../../test/support/servers/redis.ts';
import { wholeNumberFrom } from '../../whole-number.ts';
import { describeCommit, describeMachine } from '../machine.ts';
import { writeResults } from '../results.ts';
import { Generator } from './generator.ts';
import type { Sample } from './measure.ts';
import { measure } from './measure.ts';
import type { RunningProxy, Surroundings } from './proxies.ts';
import { startNginx, startSluice } from './proxies.ts';
import type { Scenario } from './scenarios.ts';
import { DIMENSIONS, MATRIX, SELECTION, titleOf } from './scenarios.ts';
import type { Row } from './table.ts';
import { formatTable, formatThroughput, formatWaits } from './table.ts';

const ROOT = join(import.meta.dirname, '../../..');

interface Options extends Partial<Record<keyof Scenario, string[]>> {
  readonly all?: true;
  readonly only?: string[];
  readonly before?: string;
  readonly rounds: number;
  readonly duration: number;
  readonly json?: string;
}

function choiceOf(name: string, values: readonly (string | number)[]): Option {
  return new Option(`--${name} <values...>`, 'measure only these').choices(values.map(String));
}

const options = new Command('npm run bench -- transfers')
  .description('Measures how long small requests wait beside large transfers.')
  .option('--all', 'choose from the full matrix instead of the short selection')
  .addOption(choiceOf('kind', DIMENSIONS.kind))
  .addOption(choiceOf('count', DIMENSIONS.count))
  .addOption(choiceOf('addresses', DIMENSIONS.addresses))
  .addOption(choiceOf('protocol', DIMENSIONS.protocol))
  .addOption(choiceOf('only', ['nginx', 'before', 'sluice']))
  .option('--before <folder>', 'also measure the Sluice of another checkout')
  .option('--rounds <number>', 'measurements of each proxy', wholeNumberFrom(1), 1)
  .option('--duration <seconds>', 'duration of a measurement', wholeNumberFrom(1), 3)
  .option('--json <file>', 'a file for all samples')
  .parse()
  .opts<Options>();

const scenarios = (options.all ? MATRIX : SELECTION).filter((scenario) =>
  (['kind', 'count', 'addresses', 'protocol'] as const).every(
    (dimension) => options[dimension]?.includes(String(scenario[dimension])) ?? true,
  ),
);
const names = ['nginx', ...(options.before === undefined ? [] : ['before']), 'Sluice'].filter(
  (name) => options.only?.includes(name.toLowerCase()) ?? true,
);

/** Starts a proxy when a scenario first needs it, and keeps it for later scenarios. */
class Proxies {
  readonly #surroundings: Surroundings;
  readonly #running = new Map<string, RunningProxy>();

  constructor(surroundings: Surroundings) {
    this.#surroundings = surroundings;
  }

  async get(name: string, protocol: Scenario['protocol']): Promise<RunningProxy> {
    const key = `${name} ${protocol}`;
    const proxy = this.#running.get(key) ?? (await this.#start(name, protocol));
    this.#running.set(key, proxy);
    // The visitor, Redis and the load generators must not wait for a core.
    setPriority(proxy.pid, constants.priority.PRIORITY_LOW);
    return proxy;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#running.values()].map((proxy) => proxy.stop()));
  }

  #start(name: string, protocol: Scenario['protocol']): Promise<RunningProxy> {
    if (name === 'nginx') return startNginx(this.#surroundings, protocol);
    const checkout = name === 'before' ? options.before : undefined;
    return startSluice(this.#surroundings, protocol, resolve(checkout ?? ROOT));
  }
}

/** Measures the proxies one after another. Each round starts with the next proxy. */
async function runScenario(proxies: Proxies, origin: Generator, scenario: Scenario): Promise<Row> {
  const able = names.filter((name) => name !== 'nginx' || scenario.protocol !== 'http2-upstream');
  const samples: Record<string, Sample[]> = Object.fromEntries(able.map((name) => [name, []]));
  for (let round = 0; round < options.rounds; round++) {
    const first = round % able.length;
    for (const name of [...able.slice(first), ...able.slice(0, first)]) {
      const label = `${titleOf(scenario)}, ${name}`;
      try {
        const proxy = await proxies.get(name, scenario.protocol);
        const sample = await measure(proxy, origin, scenario, options.duration);
        samples[name]?.push(sample);
        process.stderr.write(`${label}: ${formatWaits([sample])}; ${formatThroughput([sample])}\n`);
      } catch (error) {
        process.stderr.write(`${label}: FAILED: ${String(error)}\n`);
        process.exitCode = 1;
      }
    }
  }
  return { scenario, samples };
}

async function main(): Promise<void> {
  if (scenarios.length === 0) throw new Error('no scenario matches; add --all to choose from all');
  const dir = mkdtempSync(join(tmpdir(), 'sluice-bench-'));
  const certificate = await createCertificates();
  process.once('exit', () => {
    rmSync(dir, { recursive: true, force: true });
    certificate.remove();
  });

  const smallPort = await freePort();
  const originPort = await freePort();
  const originHttp2Port = await freePort();
  await using small = createServer({ keepAliveTimeout: 0 }, (_, response) => response.end('ok'));
  await once(small.listen(smallPort, '127.0.0.1'), 'listening');
  await using redis = await startRedis();
  await using origin = await Generator.start('origin', [originPort, originHttp2Port].map(String));
  const ports = { redisPort: redis.port, smallPort, originPort, originHttp2Port };
  await using proxies = new Proxies({ dir, certificate, ...ports });

  const machine = `${describeMachine()}, commit ${describeCommit()}`;
  const rows: Row[] = [];
  for (const scenario of scenarios) {
    rows.push(await runScenario(proxies, origin, scenario));
    if (options.json) writeResults(options.json, { machine, seconds: options.duration, rows });
  }
  process.stdout.write(`${formatTable(names, rows)}\n\nMachine: ${machine}.\n`);
}

for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130));
await main();
