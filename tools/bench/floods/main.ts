/**
 * Compares Sluice with nginx, and optionally with another checkout, during floods.
 *
 * usage: npm run bench:floods -- [--before FOLDER] [--only ID,ID] [--rounds N]
 *
 * Prints a Markdown table to stdout, and every measurement to stderr.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import type { KeyPair } from '../../../test/support/certificates.ts';
import { startRedis } from '../../../test/support/redis.ts';
import { requireServer } from '../../../test/support/servers.ts';
import type { Running, Setting, StartProxy } from '../contestant.ts';
import { startNginx, startUpstream } from '../contestants/nginx.ts';
import { startSluice } from '../contestants/sluice.ts';
import { describeMachine } from '../machine.ts';
import { HANDSHAKE_SCENARIO } from './handshakes.ts';
import { NEW_CONNECTIONS_SCENARIO } from './new-connections.ts';
import { CPU_TIME_SCENARIOS, MEMORY_SCENARIO } from './requests.ts';
import type { FloodScenario, Measure } from './scenario.ts';
import type { Row } from './table.ts';
import { formatFloodTable, formatValue, SLUICE } from './table.ts';

const SCENARIOS = [
  ...CPU_TIME_SCENARIOS,
  HANDSHAKE_SCENARIO,
  NEW_CONNECTIONS_SCENARIO,
  MEMORY_SCENARIO,
];

/** The servers and files that all scenarios share. */
type Surroundings = Pick<Setting, 'dir' | 'upstream' | 'redisPort' | 'certificate'>;

interface Options {
  readonly contestants: ReadonlyMap<string, StartProxy>;
  readonly scenarios: readonly FloodScenario[];
}

/** Reads the command line. Throws an error that names the fix if an option is invalid. */
function readOptions(): Options {
  const { before, only, rounds } = parseArgs({
    options: { before: { type: 'string' }, only: { type: 'string' }, rounds: { type: 'string' } },
  }).values;

  const contestants = new Map<string, StartProxy>([['nginx', startNginx]]);
  if (before !== undefined) {
    const checkout = resolve(before);
    if (!existsSync(join(checkout, 'bin/sluice.cjs'))) {
      throw new Error(`--before takes a checkout of Sluice, but ${checkout} has no bin/sluice.cjs`);
    }
    contestants.set('before', (setting) => startSluice({ ...setting, checkout }));
  }
  contestants.set(SLUICE, startSluice);

  const scenarios = only === undefined ? SCENARIOS : only.split(',').map(scenarioWithId);
  if (rounds === undefined) return { contestants, scenarios };

  if (!/^[1-9]\d*$/.test(rounds)) throw new Error('--rounds takes a whole number from 1');
  return { contestants, scenarios: scenarios.map((each) => ({ ...each, rounds: Number(rounds) })) };
}

function scenarioWithId(id: string): FloodScenario {
  const scenario = SCENARIOS.find((each) => each.id === id);
  if (scenario !== undefined) return scenario;

  const ids = SCENARIOS.map((each) => each.id).join(', ');
  throw new Error(`--only: there is no scenario "${id}"; choose from ${ids}`);
}

/** RSA makes a handshake expensive for the proxy, but not for the client. */
function createRsaCertificate(dir: string): KeyPair {
  const cert = join(dir, 'cert.pem');
  const key = join(dir, 'key.pem');
  const selfSigned = ['req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-subj', '/CN=localhost'];
  execFileSync(requireServer('openssl'), [...selfSigned, '-keyout', key, '-out', cert], {
    stdio: 'pipe',
  });
  return { cert, key };
}

/** Starts a new process of each contestant, and measures the contestants in turn. */
async function runScenario(
  scenario: FloodScenario,
  contestants: Options['contestants'],
  surroundings: Surroundings,
): Promise<Row[]> {
  const scenarioDir = mkdtempSync(join(surroundings.dir, `${scenario.id}-`));
  const proxies: Running[] = [];

  try {
    const measures = new Map<string, Measure>();
    for (const [name, start] of contestants) {
      const dir = mkdtempSync(join(scenarioDir, `${name}-`));
      const proxy = await start({ ...surroundings, ...scenario.setting, dir, http2: false });
      proxies.push(proxy);
      measures.set(name, await scenario.prepare(proxy, dir).catch(failAs(scenario, name)));
    }
    return await measureInTurn(scenario, measures);
  } finally {
    for (const proxy of proxies) await proxy.stop();
    // The access logs of one scenario take hundreds of megabytes.
    rmSync(scenarioDir, { recursive: true });
  }
}

async function measureInTurn(
  scenario: FloodScenario,
  measures: ReadonlyMap<string, Measure>,
): Promise<Row[]> {
  const rows = new Map<string, Row>();
  const order = [...measures];

  for (let round = 0; round < scenario.rounds; round++) {
    for (const [contestant, measure] of order) {
      const figures = await measure().catch(failAs(scenario, contestant));

      for (const { name, value } of figures) {
        const row: Row = rows.get(name) ?? {
          scenario: scenario.title,
          figure: name,
          values: new Map(),
        };
        row.values.set(contestant, [...(row.values.get(contestant) ?? []), value]);
        rows.set(name, row);
        say(`${scenario.id}, ${contestant}, ${name}: ${formatValue(value)}`);
      }
    }
    // No contestant always follows the same other one.
    order.reverse();
  }
  return [...rows.values()];
}

async function main(): Promise<void> {
  const { contestants, scenarios } = readOptions();
  const dir = mkdtempSync(join(tmpdir(), 'sluice-floods-'));
  process.once('exit', () => rmSync(dir, { recursive: true, force: true }));

  const certificate = createRsaCertificate(dir);
  await using redis = await startRedis();
  const upstream = await startUpstream(mkdtempSync(join(dir, 'upstream-')));
  const surroundings = { dir, upstream, certificate, redisPort: redis.port };

  const rows: Row[] = [];
  for (const scenario of scenarios) {
    // A scenario that fails does not cost the results of the others.
    rows.push(...(await runScenario(scenario, contestants, surroundings).catch(reportFailure)));
  }
  await upstream.stop();

  const table = formatFloodTable([...contestants.keys()], rows);
  process.stdout.write(`${table}\n\nMachine: ${describeMachine()}.\n`);
}

/** Returns a handler that throws an error again, with the scenario and the contestant. */
function failAs(scenario: FloodScenario, contestant: string): (error: unknown) => never {
  return (error) => {
    throw new Error(`${scenario.id}, ${contestant}: ${messageOf(error)}`, { cause: error });
  };
}

/** Prints the error and sets the exit code. Returns no rows. */
function reportFailure(error: unknown): Row[] {
  say(`FAILED: ${messageOf(error)}`);
  process.exitCode = 1;
  return [];
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

function say(line: string): void {
  process.stderr.write(`${line}\n`);
}

for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130));
await main().catch(reportFailure);
