/** `sluice suggest`: proposes a limit for each client address, from access logs. */
import type { Config } from '../config/config.ts';
import { systemClock } from '../core/clock.ts';
import { showPart, showWhole } from '../replay/numbers.ts';
import { progressLines } from '../replay/progress.ts';
import { replay } from '../replay/replay.ts';
import { aligned, logLines } from '../replay/replay-text.ts';
import type { LimitReport } from '../replay/tally.ts';
import { configFromFlags } from './configs.ts';
import { EXIT_CODE_OF_USAGE, print, usageError } from './program.ts';

/** The limits that are tried, in requests per minute. */
const COUNTS = [10, 20, 50, 100, 200, 500, 1_000, 2_000, 5_000, 10_000] as const;
/**
 * The proposal throttles at most this share of the clients. It may always throttle one client,
 * because the busiest may be an attacker.
 */
const MAX_THROTTLED_SHARE = 0.01;
const MIN_CLIENTS = 20;
const MIN_SECONDS = 60;

/**
 * Prints what each limit would have throttled. Returns the exit code: 2 if `--trusted-proxies` has
 * errors.
 * @throws SluiceError SLUICE_USAGE if a log cannot be read, or the logs are too short or have too
 *   few clients
 */
export async function suggestCommand(
  logs: readonly string[],
  trustedProxies: string | undefined,
): Promise<number> {
  const loaded = configFromFlags({
    limit: '1/1m',
    upstream: 'http://localhost',
    trustedProxies,
    env: {},
  });
  if (loaded === undefined) return EXIT_CODE_OF_USAGE;

  const result = await replay({
    config: { name: 'suggest', config: withCandidates(loaded.config) },
    logs,
    seed: 0,
    progress: progressLines('suggest', systemClock, process.stderr),
  });
  const { limits } = result.result;
  const clients = limits[0]?.keys ?? 0;
  checkSample(Math.floor((result.untilMs - result.fromMs) / 1_000), clients);

  const maxThrottled = Math.max(1, clients * MAX_THROTTLED_SHARE);
  const proposal = limits.find(({ deniedKeys }) => deniedKeys <= maxThrottled) ?? limits.at(-1);
  const proxies = trustedProxies === undefined ? '' : ` --trusted-proxies ${trustedProxies}`;
  const text = [
    ...logLines(result),
    '',
    ...tableLines(limits, clients),
    '',
    `Proposal: --limit ${proposal?.limit}${proxies}`,
  ];
  await print(`${text.join('\n')}\n`);
  return 0;
}

/**
 * Replaces the limit of a configuration with one for each of the counts. They run in shadow mode,
 * so that one replay tries all of them without one hiding requests from another.
 */
function withCandidates(config: Config): Config {
  const candidates = [...config.limits.values()].flatMap((limit) =>
    COUNTS.map((count) => ({
      ...limit,
      name: `${count}/1m`,
      rates: [{ count, windowMs: 60_000 }],
      mode: 'shadow' as const,
    })),
  );
  return {
    ...config,
    limits: new Map(candidates.map((limit) => [limit.name, limit])),
    routes: config.routes.map((route) => ({ ...route, limits: candidates })),
  };
}

/** @throws SluiceError SLUICE_USAGE if the logs show too little traffic for a proposal */
function checkSample(seconds: number, clients: number): void {
  if (seconds < MIN_SECONDS) {
    const need = 'a proposal needs a log of at least a minute, better of a busy day';
    throw usageError(`${need}; this one has ${seconds} s`);
  }
  if (clients < MIN_CLIENTS) {
    const hint =
      'behind a load balancer, log X-Forwarded-For, and add --trusted-proxies with its addresses';
    throw usageError(`a proposal needs ${MIN_CLIENTS} clients, but found ${clients} (${hint})`);
  }
}

/** Lists the candidates up to the first that throttles no request. */
function tableLines(limits: readonly LimitReport[], clients: number): string[] {
  const shown = limits.filter((_, i) => limits[i - 1]?.denied !== 0);
  const rows = shown.map(({ limit, denied, deniedKeys }) => [
    `  ${limit}`,
    showWhole(deniedKeys),
    showPart(deniedKeys / clients),
    showWhole(denied),
  ]);
  return aligned([['  limit', 'throttled clients', '', 'throttled requests'], ...rows]);
}
