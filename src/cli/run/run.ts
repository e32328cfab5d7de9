/**
 * `sluice run`: runs an instance with a configuration from a file or from flags until a signal
 * stops it.
 */

import { systemClock } from '../../base/clock.ts';
import { FileWatcher } from '../../base/file-watcher.ts';
import { systemRandom } from '../../base/random.ts';
import { formatRate } from '../../base/vocabulary/rates.ts';
import { formatAddress, socketPath } from '../../config/addresses/address.ts';
import { readAddress, readListener } from '../../config/addresses/read-address.ts';
import type { Address, Config, LogConfig } from '../../config/config.ts';
import { formatConfigError } from '../../config/config-errors.ts';
import { App } from '../../runtime/app.ts';
import type { ConfigSource, FlagSource } from '../../runtime/config-source.ts';
import { setV8Options } from '../../runtime/v8-options.ts';
import { createLogger, formatOfStandardOutput } from '../../telemetry/log.ts';
import { configFromFile, configFromFlags } from '../configs.ts';
import { findConfigFile } from '../find-config-file.ts';
import { EXIT_CODE_OF_USAGE, usageError } from '../program.ts';
import type { DemoUpstream } from './demo-upstream.ts';
import { startDemoUpstream } from './demo-upstream.ts';
import { EXIT_CODES, listenForSignals } from './signals.ts';

/** The flags of `sluice run`, as they were typed. */
export interface RunFlags {
  readonly config?: string;
  readonly upstream?: string;
  readonly limit?: string;
  readonly key?: string;
  readonly showKey?: string;
  readonly redis?: string;
  readonly redisCluster?: string;
  readonly keyPrefix?: string;
  readonly peers?: string;
  readonly trustedProxies?: string;
  readonly listen?: string;
  readonly envoyConfig?: string;
  readonly rlsListen?: string;
  /** See `FlagSource`. */
  readonly ratelimit?: boolean;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly admin?: string;
  readonly accessLog?: string;
  /** Overrides `log.level`. */
  readonly logLevel?: LogConfig['level'];
}

interface Loaded {
  readonly config: Config;
  readonly source: ConfigSource;
  /** The content of the file, or undefined if the configuration comes from flags. */
  readonly text: string | undefined;
  /** Each warning is one line. */
  readonly warnings: readonly string[];
}

/** The flags that can be combined with a configuration file. */
const FLAGS_WITH_FILE: readonly string[] = ['config', 'listen', 'admin', 'logLevel'];

/**
 * Runs until SIGTERM or SIGINT. Returns the exit code. Prints errors in the configuration, one per
 * line.
 * @throws SluiceError SLUICE_USAGE if arguments contradict each other
 */
export async function runCommand(
  argument: string | undefined,
  flags: RunFlags,
  version: string,
): Promise<number> {
  const usesOnlyFlags = hasPurpose(flags) && (argument ?? flags.config) === undefined;
  const file = usesOnlyFlags ? undefined : findConfigFile(argument, flags.config);
  const demo = file === undefined && !hasPurpose(flags) ? await startDemoUpstream() : undefined;
  const loaded =
    file === undefined ? fromFlags({ ...flags, env: envOf(flags, demo) }) : fromFile(file, flags);
  if (loaded === undefined) {
    await demo?.close();
    return file === undefined ? EXIT_CODE_OF_USAGE : 1;
  }

  return serve(loaded, flags.logLevel ?? loaded.config.log.level, version, demo);
}

/** Returns the variables to which a configuration from flags can refer. */
function envOf(flags: RunFlags, demo: DemoUpstream | undefined): NodeJS.ProcessEnv {
  const env = { ...process.env };
  if (flags.ratelimit) env['SLUICE_ADMIN_TOKEN'] ??= systemRandom.hex(16);
  if (demo !== undefined) env['SLUICE_DEMO_UPSTREAM'] = demo.origin;
  return env;
}

/** Whether the flags alone are a configuration. */
function hasPurpose({ upstream, envoyConfig, ratelimit }: RunFlags): boolean {
  return (upstream ?? envoyConfig ?? ratelimit) !== undefined;
}

function fromFlags(flags: FlagSource): Loaded | undefined {
  const loaded = configFromFlags(flags);
  return loaded && { ...loaded, source: flags, text: undefined };
}

function fromFile(file: string, flags: RunFlags): Loaded | undefined {
  const other = Object.keys(flags).find((name) => !FLAGS_WITH_FILE.includes(name));
  if (other !== undefined) {
    const flag = other.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
    throw usageError(`--${flag} cannot be combined with a configuration file (set it in ${file})`);
  }

  const listeners = {
    listen: parseAddressFlag('--listen', flags.listen, readListener),
    admin: parseAddressFlag('--admin', flags.admin, readAddress),
  };
  const loaded = configFromFile(file, listeners);
  if (loaded === undefined) return undefined;

  const warnings = loaded.warnings.map(formatConfigError);
  if (flags.listen !== undefined && loaded.config.routes.length === 0) {
    const hint = 'the rate limit service uses rateLimitService.listen';
    warnings.push(`--listen has no effect, because ${file} has no routes (${hint})`);
  }
  return { ...loaded, source: { file, ...listeners }, warnings };
}

/**
 * Returns the address of a flag, or undefined if the flag is not given.
 * @throws SluiceError SLUICE_USAGE if the text is not an address
 */
function parseAddressFlag(
  flag: string,
  text: string | undefined,
  read: typeof readAddress,
): Address | undefined {
  if (text === undefined) return undefined;
  const reading = read(text);
  if ('value' in reading) return reading.value;
  throw usageError(`${flag}: ${reading.error.message} (${reading.error.hint})`);
}

/**
 * Starts the instance, and returns the exit code when it has stopped. The first signal lets
 * requests in flight finish, and a second signal ends the wait.
 */
async function serve(
  { config, source, text, warnings }: Loaded,
  level: LogConfig['level'],
  version: string,
  demo: DemoUpstream | undefined,
): Promise<number> {
  const clock = systemClock;
  const logs = createLogger({ level, format: formatOfStandardOutput() });
  const { logger } = logs;
  for (const warning of warnings) logger.warn({ warning }, 'configuration warning');

  const reload = async (): Promise<void> => {
    const app = await created;
    await app.reload();
  };
  // Signals are handled before anything starts, because until then, a signal ends the process
  // without a graceful shutdown.
  const signals = listenForSignals(clock, () => void reload());
  // The listeners open after the first attempt to reach Redis, which does not keep the process
  // running.
  // biome-ignore lint/style/noRestrictedGlobals: neither do timers of the clock
  setInterval(() => {}, 60_000);
  const created = App.create({ config, source, version, clock, random: systemRandom, logs });

  const runToEnd = async (): Promise<number> => {
    const app = await created;
    const { gateway, admin } = await app.start();
    setV8Options(app.processes);

    const onChange = (): void => void reload();
    const watcher =
      'file' in source
        ? new FileWatcher({
            file: source.file,
            subject: 'configuration file',
            text,
            clock,
            logger,
            errors: app.errors,
            onChange,
          })
        : undefined;
    if (watcher) await watcher.start();

    const url = urlOf(config.tls === undefined ? 'http' : 'https', gateway);
    const adminListener = `${urlOf('http', admin)} (dashboard and metrics)`;
    // Standard output is for the log only, so that tools such as jq can parse each line.
    process.stderr.write(`sluice ${version} listening on ${url}, admin on ${adminListener}\n`);
    if (demo !== undefined) process.stderr.write(`${demoHint(url, config)}\n`);

    const signal = await signals.stop;
    logger.info({ signal }, 'shutting down, finishing requests in flight');
    if (watcher) await watcher.close();
    const finished = await app.stop();
    await demo?.close();
    if (!finished) logger.warn({}, 'shutdownTimeout exceeded, remaining requests aborted');
    return 0;
  };
  const exitOnSecondSignal = async (): Promise<number> => {
    const signal = await signals.stopNow;
    logger.warn({ signal }, 'second signal received, exiting immediately');
    return EXIT_CODES[signal];
  };

  const code = await Promise.race([runToEnd(), exitOnSecondSignal()]);
  await logs.drain();
  return code;
}

function urlOf(scheme: 'http' | 'https', address: Address): string {
  return socketPath(address.host) === undefined
    ? `${scheme}://${formatAddress(address)}`
    : address.host;
}

/** Tells a new user how to see the limit of the demo at work, and what to try next. */
function demoHint(url: string, { limits }: Config): string {
  const rates = [...limits.values()].flatMap((limit) => limit.rates);
  const target = url.replace(/^unix:(.*)/, '--unix-socket $1 http://localhost');
  const count = Math.min(...rates.map((rate) => rate.count));
  const insecure = url.startsWith('https:') ? '-k ' : '';
  const curl = `curl ${insecure}-s -o /dev/null -w '%{http_code}\\n' ${target}/`;
  const ownService = `${startCommand()} --upstream http://localhost:3000 --limit 100/1m`;
  return [
    `demo: an echo service with the limit ${rates.map(formatRate).join(', ')}. Try:`,
    `  for i in $(seq ${count + 2}); do ${curl}; done`,
    `To protect your own service: ${ownService}`,
  ].join('\n');
}

/** Returns what the user has typed to start Sluice, without the flags. */
function startCommand(): string {
  const script = process.env['npm_lifecycle_event'];
  if (script === 'npx') return 'npx sluice-gateway';
  return script ? `npm run ${script} --` : 'sluice';
}
