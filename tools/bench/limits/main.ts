/**
 * Compares what clients get from fleets of Sluice, Envoy, Traefik and nginx, while Redis is
 * healthy, during a failover, and while Redis is down. Prints Markdown tables to stdout and
 * progress to stderr.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Command } from 'commander';
import { describeCommit, describeMachine } from '../machine.ts';
import { installServers } from '../programs.ts';
import { writeResults } from '../results.ts';
import { measureFleets } from './measure-fleets.ts';
import { formatComparison } from './tables.ts';
import { readVersions } from './versions.ts';

const DEFAULT_FILE = join(import.meta.dirname, '../results/limits.json');

const { json } = new Command('npm run bench -- limits')
  .description('Compares the limits of Sluice and other proxies, also while Redis fails.')
  .option('--json <file>', 'a file for the results', DEFAULT_FILE)
  .parse()
  .opts<{ json: string }>();

for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130));
try {
  // A file that cannot be written must fail before the measurement.
  mkdirSync(dirname(json), { recursive: true });
  writeFileSync(json, '', { flag: 'a' });
  installServers(['redis-server', 'nginx', 'envoy', 'ratelimit', 'traefik']);

  const run = {
    machine: `${describeMachine()}, commit ${describeCommit()}`,
    versions: readVersions(),
    ...(await measureFleets()),
  };
  writeResults(json, run);
  process.stdout.write(`${formatComparison([run])}\n`);
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
  // The clients of the other fleets would continue until the end of the schedule.
  process.exit(1);
}
