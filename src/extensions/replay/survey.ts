/** Reads access logs once, and collects everything from which `sluice suggest` proposes a limit. */
import type { Config, LimitConfig } from '../../config/config.ts';
import type { Check, Reservation } from '../../sharing/strategy.ts';
import { NOT_COUNTED } from '../../sharing/strategy.ts';
import { BusiestKeys } from './busiest-keys.ts';
import { CandidateLimits, PROBE_RATE } from './candidate-limits.ts';
import { LogReader } from './logs/log-reader.ts';
import type { Progress } from './progress.ts';
import { ReplayTime } from './replay-time.ts';
import { StaticFiles } from './static-files.ts';
import { VirtualInstance } from './virtual-instance.ts';

/** The logs of a survey, and the key that identifies their clients. */
export interface SurveyOptions {
  /** Has a single limit, of which only the key is used. */
  readonly config: Config;
  /** Files in any order; `-` is standard input. */
  readonly logs: readonly string[];
  /** A regular expression with named groups, for logs in an unknown format. */
  readonly pattern?: string | undefined;
  readonly progress: Progress;
}

/** Everything that a survey found. */
export type Survey = Awaited<ReturnType<typeof survey>>;

/**
 * Tries the candidates on the requests of the logs, with and without those for static files.
 * @throws SluiceError SLUICE_USAGE if a log cannot be read, or no log has a request
 */
export async function survey({ config, logs, pattern, progress }: SurveyOptions) {
  const candidates = new CandidateLimits();
  const staticFiles = new StaticFiles();
  const busiest = new BusiestKeys();

  const time = new ReplayTime();
  let isStatic = false;
  // The probe only names the counters, so it needs no count of its own.
  const reserve = (checks: readonly Check[]): Reservation => {
    const at = time.clock.now();
    busiest.add(at, candidates.add(at, checks, isStatic));
    return { allowed: true, decisions: checks.map(() => NOT_COUNTED.allow) };
  };
  const instance = new VirtualInstance({
    config: withProbe(config),
    time,
    host: undefined,
    reserve,
  });

  const log = new LogReader(logs, pattern);
  for await (const requests of log.read(progress)) {
    for (const { entry, at } of requests) {
      const moving = time.moveTo(at);
      if (moving !== undefined) await moving;
      isStatic = staticFiles.record(entry);
      instance.receive(entry);
    }
  }

  return {
    log: log.report,
    /** The requests that have the key. */
    counted: candidates.requests,
    ...candidates.report(),
    staticFiles,
    peaks: busiest.peaks,
    fromUntrustedProxies: instance.fromUntrustedProxies,
  };
}

/**
 * Turns the limit of a configuration into the probe of {@link CandidateLimits}.
 *
 * The probe counts only by the first source of a key such as `header:x-api-key|ip`. Among thousands
 * of anonymous addresses, all customers together could be the 1% that a proposal may throttle.
 */
function withProbe(config: Config): Config {
  const probes = Array.from(
    config.limits.values(),
    (limit): LimitConfig => ({
      ...limit,
      key: limit.key.map((sources) => sources.slice(0, 1)),
      whenMissing: 'skip',
      rates: [PROBE_RATE],
      mode: 'shadow',
    }),
  );
  return {
    ...config,
    limits: new Map(probes.map((limit) => [limit.name, limit])),
    routes: config.routes.map((route) => ({ ...route, limits: probes })),
  };
}
