/** `sluice suggest`: proposes a limit for each client address, from access logs. */
import { systemClock } from '../core/clock.ts';
import { showPart, showWhole } from '../replay/numbers.ts';
import { progressLines } from '../replay/progress.ts';
import { replay } from '../replay/replay.ts';
import { aligned, logLines } from '../replay/replay-text.ts';
import { configFromFlags } from './configs.ts';
import { print, usageError } from './program.ts';

/** Requests per minute. */
const COUNTS = [10, 20, 50, 100, 200, 500, 1_000, 2_000, 5_000, 10_000] as const;
/**
 * The proposal throttles at most this part of the clients, or one: the busiest may be an attacker.
 */
const PART = 0.01;
const MIN_CLIENTS = 20;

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
  if (loaded === undefined) return 2;
  const tried = [...loaded.config.limits.values()].flatMap((limit) =>
    COUNTS.map((count) => {
      return {
        ...limit,
        name: `${count}/1m`,
        rates: [{ count, windowMs: 60_000 }],
        mode: 'shadow' as const,
      };
    }),
  );
  const config = {
    ...loaded.config,
    limits: new Map(tried.map((limit) => [limit.name, limit])),
    routes: loaded.config.routes.map((route) => ({ ...route, limits: tried })),
  };
  const result = await replay({
    config: { name: 'suggest', config },
    logs,
    seed: 0,
    progress: progressLines('suggest', systemClock, process.stderr),
  });
  const seconds = Math.floor((result.untilMs - result.fromMs) / 1_000);
  if (seconds < 60)
    throw usageError(
      `a proposal needs a log of at least a minute, better of a busy day; this one has ${seconds} s`,
    );
  const { limits } = result.result;
  const clients = limits[0]?.keys ?? 0;
  if (clients < MIN_CLIENTS) {
    const hint =
      'behind a load balancer, log X-Forwarded-For, and add --trusted-proxies with its addresses';
    throw usageError(`a proposal needs ${MIN_CLIENTS} clients, but found ${clients} (${hint})`);
  }
  const proposal =
    limits.find(({ deniedKeys }) => deniedKeys <= Math.max(1, clients * PART)) ?? limits.at(-1);
  const proxies = trustedProxies === undefined ? '' : ` --trusted-proxies ${trustedProxies}`;
  // Of those that do not throttle any client, only the first.
  const shown = limits.filter((_, i) => limits[i - 1]?.denied !== 0);
  const rows = shown.map(({ limit, denied, deniedKeys }) => {
    return [`  ${limit}`, showWhole(deniedKeys), showPart(deniedKeys / clients), showWhole(denied)];
  });
  const text = [
    ...logLines(result),
    '',
    ...aligned([['  limit', 'throttled clients', '', 'throttled requests'], ...rows]),
    '',
    `Proposal: --limit ${proposal?.limit}${proxies}`,
  ];
  await print(`${text.join('\n')}\n`);
  return 0;
}
