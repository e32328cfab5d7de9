/**
 * Measures what fleets of several sizes cost a Redis Cluster, and how they get through the restart
 * of a node. tools/bench/README.md describes the method and the options.
 *
 * Prints a Markdown table to stdout and progress to stderr. Exits with 1 if a run ends early, if a
 * phase is invalid, or if the excess is above its bound, and with 2 for invalid options.
 */
import { writeFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { reasonOf } from '../../../src/base/errors.ts';
import { describeCommit } from '../machine.ts';
import { HOSTS_PER_KEY, measureHosts } from './hosts.ts';
import { describeMachine } from './machine.ts';
import type { FleetResult, FleetSettings } from './measure-fleet.ts';
import { measureFleet } from './measure-fleet.ts';
import { formatResults } from './table.ts';

/** Each driver needs two instances for its customers. */
const MIN_INSTANCES = 4;

const USAGE = `Usage: npm run bench -- fleet [--sizes N,N] [--json FILE] [OPTIONS]

Measures what fleets cost a Redis Cluster, and how they get through the restart of a node.
tools/bench/README.md lists all options.`;

const OPTIONS = {
  help: { type: 'boolean', short: 'h' },
  sizes: { type: 'string', default: '100,1000,10000' },
  'idle-sizes': { type: 'string', default: '' },
  extrapolate: { type: 'string', default: '10000' },
  seconds: { type: 'string', default: '10' },
  rate: { type: 'string', default: '0.2' },
  keys: { type: 'string', default: '10' },
  timeout: { type: 'string', default: '250' },
  restart: { type: 'string', default: 'heartbeat' },
  snapshot: { type: 'boolean', default: false },
  usage: { type: 'boolean', default: false },
  hosts: { type: 'string', default: '0' },
  json: { type: 'string' },
} as const;

/** Reads the command line. Ends the process with a message if an option is invalid. */
function readOptions() {
  try {
    const { values } = parseArgs({ options: OPTIONS });
    if (values.help) {
      process.stdout.write(`${USAGE}\n`);
      process.exit(0);
    }

    const restartedNode = values.restart;
    if (restartedNode !== 'heartbeat' && restartedNode !== 'other') {
      throw new Error(`--restart: expected heartbeat or other, got ${restartedNode}`);
    }

    const settings: FleetSettings = {
      phaseMs: 1_000 * wholeNumber('seconds', values.seconds, 1),
      requestsPerSecond: Number(values.rate),
      keysPerInstance: wholeNumber('keys', values.keys, 1),
      timeoutMs: wholeNumber('timeout', values.timeout, 1),
      countsUsage: values.usage,
      restartedNode,
      hasSnapshot: values.snapshot,
    };
    if (!Number.isFinite(settings.requestsPerSecond) || settings.requestsPerSecond <= 0) {
      throw new Error(`--rate: expected a number above 0, got ${values.rate}`);
    }

    const hosts = wholeNumber('hosts', values.hosts, 0);
    if (hosts % HOSTS_PER_KEY !== 0) {
      throw new Error(`--hosts: expected a multiple of ${HOSTS_PER_KEY}, got ${hosts}`);
    }

    const sizesOf = (name: 'sizes' | 'idle-sizes' | 'extrapolate'): Set<number> => {
      const texts = values[name] === '' ? [] : values[name].split(',');
      return new Set(texts.map((size) => wholeNumber(name, size, MIN_INSTANCES)));
    };
    return {
      settings,
      measured: sizesOf('sizes'),
      measuredIdle: sizesOf('idle-sizes'),
      extrapolated: sizesOf('extrapolate'),
      hosts,
      json: values.json,
    };
  } catch (error) {
    process.stderr.write(`${reasonOf(error)} (see tools/bench/README.md)\n`);
    return process.exit(2);
  }
}

function wholeNumber(option: string, text: string, min: number): number {
  const number = Number(text);
  if (Number.isInteger(number) && number >= min) return number;
  throw new Error(`--${option}: expected a whole number of at least ${min}, got ${text}`);
}

function hasPassed(
  { idle, traffic, restart, busiestKeys }: FleetResult,
  isIdleOnly: boolean,
): boolean {
  if (isIdleOnly) return idle?.isValid === true;

  const isValid = [idle, traffic, restart, busiestKeys].every((phase) => phase?.isValid);
  if (!isValid || restart === undefined) return false;
  return Math.max(...Object.values(restart.excess)) <= restart.excessBound;
}

const { settings, measured, measuredIdle, extrapolated, hosts, json } = readOptions();
const machine = describeMachine();

// An interrupted run still removes the folders of Redis, and prints what it has measured.
const interruption = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => interruption.abort());

if (hosts > 0) {
  const result = await measureHosts(hosts, settings.timeoutMs, interruption.signal);
  const text = `${JSON.stringify({ machine, commit: describeCommit(), ...result })}\n`;
  process.stdout.write(text);
  if (json !== undefined) writeFileSync(json, text);
  process.exit(result.allowed === result.quota && result.fallbacks === 0 ? 0 : 1);
}

const fleets: FleetResult[] = [];
const sizes = [...new Set([...measured, ...measuredIdle, ...extrapolated])].sort((a, b) => a - b);
for (const instances of sizes) {
  const isIdleOnly = !measured.has(instances);
  if ((isIdleOnly && !measuredIdle.has(instances)) || interruption.signal.aborted) {
    fleets.push({ instances, drivers: 0 });
    continue;
  }
  const fleet = await measureFleet({ instances, isIdleOnly }, settings, interruption.signal);
  fleets.push(fleet);
  if (!hasPassed(fleet, isIdleOnly)) process.exitCode = 1;
}

process.stdout.write(`${formatResults(fleets, settings, machine)}\n`);
if (json !== undefined) {
  const results = { machine, commit: describeCommit(), settings, fleets };
  writeFileSync(json, `${JSON.stringify(results, undefined, 2)}\n`);
}
