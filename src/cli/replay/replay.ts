/** `sluice replay`: shows which requests of an access log a configuration would have denied. */
import { systemClock } from '../../base/clock.ts';
import { printableJson } from '../../base/text/printable.ts';
import { progressLines } from '../../extensions/replay/progress.ts';
import type { NamedConfig } from '../../extensions/replay/replay.ts';
import { replay } from '../../extensions/replay/replay.ts';
import { replayText, warningLines } from '../../extensions/replay/replay-text.ts';
import type { Spread } from '../../extensions/replay/unshared-fleet.ts';
import { normalizeHost } from '../../request/host.ts';
import { configFromFile, configFromFlags } from '../configs.ts';
import { EXIT_CODE_OF_USAGE, print, usageError } from '../program.ts';

/** The flags of `sluice replay`, as they were typed. */
export interface ReplayFlags {
  /** Either this or `limit` is required. */
  readonly config?: string;
  /** Rates of a limit for each client address, as for `sluice run`. */
  readonly limit?: string;
  /** Applies only to `limit`, because a configuration file has its own `trustedProxies`. */
  readonly trustedProxies?: string;
  readonly against?: string;
  readonly log: readonly string[];
  readonly pattern?: string;
  readonly instances?: string;
  readonly spread: string;
  readonly host?: string;
  readonly seed: string;
  readonly json?: boolean;
}

const MAX_INSTANCES = 1_000;
const MAX_SEED = 2 ** 31 - 1;

/**
 * Prints the result. Returns the exit code: 1 if a configuration file has errors, 2 if `--limit`
 * or `--trusted-proxies` has.
 * @throws SluiceError SLUICE_USAGE if a flag is wrong, a log cannot be read, or no log has a
 *   request
 */
export async function replayCommand(flags: ReplayFlags): Promise<number> {
  const instances =
    flags.instances === undefined
      ? undefined
      : parseWhole('--instances', flags.instances, 2, MAX_INSTANCES);
  const seed = parseWhole('--seed', flags.seed, 0, MAX_SEED);
  const spread = parseSpread(flags.spread);
  const { limit, log: logs } = flags;
  if (logs.length === 0)
    throw usageError('no access log: name at least one file, or - for standard input');
  if (logs.filter((file) => file === '-').length > 1) {
    throw usageError('- may be given only once');
  }
  const host = flags.host === undefined ? undefined : parseHost(flags.host);

  const config = fromFileOrLimit(flags);
  if (config === undefined) return limit === undefined ? 1 : EXIT_CODE_OF_USAGE;
  const against = flags.against === undefined ? undefined : fromFile(flags.against);
  if (flags.against !== undefined && against === undefined) return 1;

  const result = await replay({
    config,
    against,
    logs,
    pattern: flags.pattern,
    host,
    seed,
    fleet: instances === undefined ? undefined : { instances, spread },
    progress: progressLines('replay', systemClock, process.stderr),
  });
  if (flags.json === true) {
    for (const warning of warningLines(result)) process.stderr.write(`${warning}\n`);
  }
  await print(flags.json === true ? `${printableJson(result, 2)}\n` : replayText(result));
  return 0;
}

function fromFileOrLimit(flags: ReplayFlags): NamedConfig | undefined {
  const { config: file, limit, trustedProxies } = flags;
  if (file !== undefined) {
    if (limit === undefined && trustedProxies === undefined) return fromFile(file);
    const flag = limit === undefined ? '--trusted-proxies' : '--limit';
    throw usageError(`${flag} cannot be combined with a configuration file (set it in ${file})`);
  }
  if (limit === undefined) {
    throw usageError(
      'no limit: add --limit, for example --limit 100/1m, or --config with a configuration file',
    );
  }
  // A configuration needs an upstream, but a replay sends no requests.
  const loaded = configFromFlags({ limit, trustedProxies, upstream: 'http://localhost', env: {} });
  return loaded && { name: `--limit ${limit}`, config: loaded.config };
}

function fromFile(file: string): NamedConfig | undefined {
  const loaded = configFromFile(file);
  return loaded && { name: file, config: loaded.config };
}

function parseWhole(flag: string, text: string, min: number, max: number): number {
  const value = Number(text);
  if (/^\d{1,10}$/.test(text) && value >= min && value <= max) return value;
  throw usageError(`${flag} ${JSON.stringify(text)} is not a whole number from ${min} to ${max}`);
}

function parseSpread(text: string): Spread {
  if (text === 'requests' || text === 'clients') return text;
  throw usageError(`--spread ${JSON.stringify(text)} is neither requests nor clients`);
}

function parseHost(text: string): string {
  const host = normalizeHost(text);
  if (host === undefined || host === '')
    throw usageError(`--host ${JSON.stringify(text)} is not a valid host`);
  return host;
}
