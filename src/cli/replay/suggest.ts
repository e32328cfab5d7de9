/** `sluice suggest`: proposes a limit for each IP address or other key, from access logs. */
import assert from 'node:assert/strict';
import { systemClock } from '../../base/clock.ts';
import { shellWord } from '../../base/text/shell-word.ts';
import { numberTableLines } from '../../base/text/table.ts';
import type { Config } from '../../config/config.ts';
import { formatPart } from '../../config/keys/key-sources.ts';
import type { KeyPeak } from '../../extensions/replay/busiest-keys.ts';
import type { CandidateReport } from '../../extensions/replay/candidate-limits.ts';
import { showPart, showWhole } from '../../extensions/replay/numbers.ts';
import { progressLines } from '../../extensions/replay/progress.ts';
import {
  logLines,
  misplacedText,
  proxiesText,
  SHADOW_MODE_HINT,
  secondText,
} from '../../extensions/replay/replay-text.ts';
import type { StaticFiles } from '../../extensions/replay/static-files.ts';
import type { Survey } from '../../extensions/replay/survey.ts';
import { survey } from '../../extensions/replay/survey.ts';
import { configFromFlags } from '../configs.ts';
import { EXIT_CODE_OF_USAGE, print, usageError } from '../program.ts';

/** The flags of `sluice suggest`, as they were typed. */
export interface SuggestFlags {
  /** What the limit counts by, as for `sluice run`. */
  readonly key?: string | undefined;
  readonly trustedProxies?: string | undefined;
  readonly pattern?: string | undefined;
}

/**
 * The proposal throttles at most this share of the clients. It may always throttle one client,
 * because the busiest may be an attacker.
 */
const MAX_THROTTLED_SHARE = 0.01;
const MIN_CLIENTS = 20;
const MIN_SECONDS = 60;
const DIRECTORIES_SHOWN = 5;

/**
 * Prints what each limit would have throttled. Returns the exit code: 2 if `--key` or
 * `--trusted-proxies` has errors.
 * @throws SluiceError SLUICE_USAGE if a log cannot be read, or the logs lack the key, are out of
 *   order, are too short or have too few clients
 */
export async function suggestCommand(
  logs: readonly string[],
  { key, trustedProxies, pattern }: SuggestFlags,
): Promise<number> {
  const loaded = configFromFlags({
    limit: '1/1m',
    upstream: 'http://localhost',
    key,
    trustedProxies,
    env: {},
  });
  if (loaded === undefined) return EXIT_CODE_OF_USAGE;

  const { config } = loaded;
  const countedBy = keyTextOf(config);
  const progress = progressLines('suggest', systemClock, process.stderr);
  const result = await survey({ config, logs, pattern, progress });
  const { log, all, withoutStatic, staticFiles, fromUntrustedProxies } = result;
  checkSample(result, countedBy);

  const tables =
    staticFiles.requests === 0
      ? [...tableLines(all), '', 'The log has no requests for static files.']
      : [
          'With static files:',
          ...tableLines(all),
          '',
          ...withoutStaticLines(withoutStatic, staticFiles),
        ];
  const proposal = lowestAcceptable(sparingBrowsers(all, withoutStatic)) ?? proposalAmong(all);
  const proxies =
    trustedProxies === undefined ? '' : ` --trusted-proxies ${shellWord(trustedProxies)}`;
  const keyFlag = key === undefined ? '' : ` --key ${shellWord(key)}`;
  const warning = proxiesText({ fromUntrustedProxies, requests: log.lines.requests });
  const text = [
    ...(warning === undefined ? [] : [`warning: ${warning}`, '']),
    ...logLines(log),
    '',
    countingLine(result, countedBy),
    '',
    ...tables,
    '',
    ...busiestLines(result.peaks),
    '',
    `Proposal: --limit ${proposal}${keyFlag}${proxies}`,
  ];
  await print(`${text.join('\n')}\n`);
  return 0;
}

/** Returns the first source of each part of the key, as it is written in `--key`. */
function keyTextOf({ limits }: Config): string {
  const [limit] = limits.values();
  assert(limit !== undefined);
  return limit.key.map((sources) => formatPart(sources.slice(0, 1))).join(',');
}

/** Says what a client is in the tables, and how many requests they leave out. */
function countingLine(result: Survey, countedBy: string): string {
  if (countedBy === 'ip') {
    return 'Each IP address counts as one client, so the proposal may not fit a limit per API key.';
  }

  const leftOut = result.log.lines.requests - result.counted;
  const counting = `Each value of ${countedBy} counts as one client.`;
  if (leftOut === 0) return counting;
  return `${counting} The proposal ignores ${showWhole(leftOut)} requests without a value.`;
}

/** Lists the busiest clients by their keys, in which secrets are hashed and controls escaped. */
function busiestLines(peaks: readonly KeyPeak[]): string[] {
  const rows = peaks.map(({ key, requests, untilMs }) => [
    `  ${key}`,
    showWhole(requests),
    secondText(untilMs),
  ]);
  return numberTableLines([['  busiest clients', 'peak per minute', 'reached at (UTC)'], ...rows]);
}

function clientsOf(limits: readonly CandidateReport[]): number {
  return limits[0]?.keys ?? 0;
}

/** Returns the name of the lowest limit that throttles few enough clients, if there is one. */
function lowestAcceptable(limits: readonly CandidateReport[]): string | undefined {
  const maxThrottled = Math.max(1, clientsOf(limits) * MAX_THROTTLED_SHARE);
  return limits.find(({ deniedKeys }) => deniedKeys <= maxThrottled)?.limit;
}

function proposalAmong(limits: readonly CandidateReport[]): string | undefined {
  return lowestAcceptable(limits) ?? limits.at(-1)?.limit;
}

/** Returns the limits that throttle no client only because the client loads static files. */
function sparingBrowsers(
  all: readonly CandidateReport[],
  withoutStatic: readonly CandidateReport[],
): CandidateReport[] {
  return all.filter(({ deniedKeys }, i) => deniedKeys === withoutStatic[i]?.deniedKeys);
}

/** Shows what the limits would throttle if static files did not count, and where the files are. */
function withoutStaticLines(limits: readonly CandidateReport[], files: StaticFiles): string[] {
  if (clientsOf(limits) === 0) return ['Without static files, no request remains.'];

  const directories = files
    .directories()
    .slice(0, DIRECTORIES_SHOWN)
    .map(({ pattern, requests }) => [`  ${pattern}`, showPart(requests / files.requests)]);
  return [
    `Without static files (${showWhole(files.requests)} requests for images, styles, scripts, ` +
      'fonts and media):',
    ...tableLines(limits),
    '',
    `If static files have separate routes, ${proposalAmong(limits)} is enough for the rest ` +
      '(see docs/guides/choose-a-limit-from-your-logs.md#static-files).',
    ...(directories.length === 0
      ? []
      : numberTableLines([['  path', 'static files'], ...directories])),
  ];
}

/** @throws SluiceError SLUICE_USAGE if the logs are not good enough for a proposal */
function checkSample({ log, all }: Survey, countedBy: string): void {
  const isByAddress = countedBy === 'ip';
  const clients = clientsOf(all);
  if (!isByAddress && clients === 0) {
    throw usageError(
      `the log lacks the key ${countedBy}, so there is no proposal (${SHADOW_MODE_HINT})`,
    );
  }
  if (isByAddress && log.withoutClient === log.lines.requests) {
    const hint = 'in Envoy, set use_remote_address: true; with --pattern, add a group named client';
    throw usageError(`a proposal needs client addresses, but the log has none (${hint})`);
  }

  const misplaced = misplacedText(log);
  if (misplaced !== undefined) throw usageError(`no proposal: ${misplaced}`);

  const seconds = Math.floor((log.untilMs - log.fromMs) / 1_000);
  if (seconds < MIN_SECONDS) {
    const need = 'a proposal needs a log of at least a minute, ideally from a busy day';
    throw usageError(`${need}; this log covers ${seconds} s`);
  }
  if (clients < MIN_CLIENTS) {
    const hint = isByAddress
      ? 'behind a load balancer, log X-Forwarded-For, and add --trusted-proxies with its addresses'
      : `each value of ${countedBy} is one client; ${SHADOW_MODE_HINT}`;
    throw usageError(`a proposal needs ${MIN_CLIENTS} clients, but found ${clients} (${hint})`);
  }
}

/** Lists the candidates up to the first that throttles no request. */
function tableLines(limits: readonly CandidateReport[]): string[] {
  const clients = clientsOf(limits);
  const shown = limits.filter((_, i) => limits[i - 1]?.denied !== 0);
  const rows = shown.map(({ limit, denied, deniedKeys }) => [
    `  ${limit}`,
    showWhole(deniedKeys),
    showPart(deniedKeys / clients),
    showWhole(denied),
  ]);
  return numberTableLines([['  limit', 'throttled clients', '', 'throttled requests'], ...rows]);
}
