/** `sluice top`: shows the busiest and most throttled keys of a fleet, or of one instance. */

import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { systemClock } from '../../base/clock.ts';
import { reasonOf, SluiceError } from '../../base/errors.ts';
import { CONFLICT } from '../../base/network/statuses.ts';
import { printable, printableJson } from '../../base/text/printable.ts';
import { DURATION_HINT, parseDuration } from '../../base/units.ts';
import { AdminResponseError, callAdmin } from '../client/admin-client.ts';
import type { AdminListener } from '../client/admin-listener.ts';
import { parseAdminFlag } from '../client/admin-listener.ts';
import { print, printError, usageError } from '../program.ts';
import type { ShownCrowd } from './crowd-table.ts';
import { crowdLines, LINES_AROUND_GROUPS } from './crowd-table.ts';
import { ENTER_FULL_SCREEN, frameText, LEAVE_FULL_SCREEN, listenForQuit } from './terminal.ts';
import type { Covered, ShownLimit, Top } from './top-table.ts';
import { topLines } from './top-table.ts';

/** The flags of `sluice top`, as they were typed. */
export interface TopFlags {
  readonly admin?: string;
  readonly limit?: string;
  readonly crowd?: boolean;
  /** Without `--fleet` and `--no-fleet`, the command covers the fleet if it can. */
  readonly fleet?: boolean;
  readonly once?: boolean;
  readonly json?: boolean;
  readonly interval: string;
}

/** One response of the instance, ready to be shown. */
interface View {
  /** Why the other instances could not be asked. */
  readonly warning: string | undefined;
  plainText(): string;
  /** Returns the lines for a part of a terminal with this size. */
  screenLines(columns: number, rows: number): string[];
}

interface LimitTop {
  readonly limit: ShownLimit;
  readonly top: Top;
  readonly warning: string | undefined;
}

/** A route of the admin API that has counts, with a field that its response always has. */
interface Endpoint {
  readonly path: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly field: string;
}

/** A response of the admin API, and the failure that has restricted it to one instance. */
interface Counts<Response> {
  readonly response: Response;
  readonly warning?: string;
}

const CROWD: Endpoint = { path: '/v1/crowd', field: 'networks' };

/** The number of keys that are requested for each limit. */
const MAX_KEYS = 100;
/** The number of keys that are printed for each limit without a terminal. */
const PRINTED_KEYS = 10;
/** An instance waits up to 1.5 heartbeat intervals for others: 16 s in a fleet of 10,000. */
export const FLEET_TIMEOUT_MS = 60_000;
/** Without `--fleet`, the command waits this long for the fleet, and then shows one instance. */
const DEFAULT_FLEET_TIMEOUT_MS = 5_000;
/** A fleet shares the keys of at most 64 limits at a time, and open dashboards ask for a few. */
const MAX_FLEET_LIMITS = 60;
const MIN_INTERVAL_MS = 200;
/** The size that is assumed if the terminal does not report one. */
const DEFAULT_ROWS = 24;
const DEFAULT_COLUMNS = 80;
/** The description of a limit, the names of the columns, and an empty line. */
const LINES_AROUND_KEYS = 3;

/**
 * Refreshes every interval until a signal or `q`; prints plain lines if standard output is not a
 * terminal. Returns the exit code: 1 if the first request to the instance fails.
 * @throws SluiceError SLUICE_USAGE if a flag is wrong
 */
export async function topCommand(flags: TopFlags): Promise<number> {
  const admin = parseAdminFlag(flags.admin);
  const intervalMs = parseDuration(flags.interval);
  if (intervalMs === undefined || intervalMs < MIN_INTERVAL_MS) {
    throw usageError(`--interval: at least ${MIN_INTERVAL_MS}ms (${DURATION_HINT})`);
  }
  if (flags.crowd === true && flags.limit !== undefined) {
    throw usageError('--crowd covers all requests: remove --limit');
  }

  let view: View;
  try {
    view = await fetchView(admin, flags);
  } catch (error) {
    printError(error);
    return 1;
  }

  if (process.stdout.isTTY && flags.once !== true && flags.json !== true) {
    await showOnScreen(admin, view, flags, intervalMs);
    return 0;
  }

  await printView(view);
  if (flags.once === true) return 0;
  const outputClosed = new Promise<void>((resolve) =>
    process.stdout.once('error', () => resolve()),
  );
  await repeat(intervalMs, outputClosed, async () => {
    try {
      await printView(await fetchView(admin, flags));
    } catch (error) {
      if (error instanceof SluiceError) throw error;
      // The instance may be restarting.
      printError(error);
    }
  });
  return 0;
}

async function printView(view: View): Promise<void> {
  if (view.warning !== undefined) printError(`warning: ${view.warning}`);
  await print(view.plainText());
}

async function fetchView(admin: AdminListener, flags: TopFlags): Promise<View> {
  if (flags.crowd === true) return fetchCrowd(admin, flags);

  const limits = await fetchTop(admin, flags);
  return {
    warning: limits.find(({ warning }) => warning !== undefined)?.warning,
    plainText: () => plainText(limits, flags),
    screenLines: (columns, rows) => limitLines(limits, columns, rows),
  };
}

/**
 * Requests the counts of the instances that the flag `fleet` selects.
 * @throws Error if the instance does not answer, or with `--fleet`, if it cannot ask the others
 */
async function fetchCounts<Response extends Covered>(
  admin: AdminListener,
  { path, query, field }: Endpoint,
  fleet: boolean | undefined,
): Promise<Counts<Response>> {
  const get = (asksFleet: boolean, timeout?: { readonly timeoutMs: number }): Promise<Response> => {
    const parameters = new URLSearchParams({ ...query, fleet: String(asksFleet) });
    return callAdmin(admin, `${path}?${parameters}`, { ...timeout, field }) as Promise<Response>;
  };
  if (fleet === false) return { response: await get(false) };
  if (fleet === true) return { response: await get(true, { timeoutMs: FLEET_TIMEOUT_MS }) };

  try {
    return { response: await get(true, { timeoutMs: DEFAULT_FLEET_TIMEOUT_MS }) };
  } catch (error) {
    // If the instance itself is the cause of the error, this request fails, too.
    const own = await get(false);
    if (error instanceof AdminResponseError && error.status === CONFLICT) {
      return { response: { ...own, whyAlone: 'this instance knows no others' } };
    }
    return {
      response: { ...own, whyAlone: 'this instance only, because the others cannot be asked' },
      warning: `only this instance is shown: ${reasonOf(error)}`,
    };
  }
}

async function fetchCrowd(admin: AdminListener, { fleet, json }: TopFlags): Promise<View> {
  const { response: crowd, warning } = await fetchCounts<ShownCrowd>(admin, CROWD, fleet);
  return {
    warning,
    plainText: () =>
      json === true ? jsonLine(crowd) : `${crowdLines(crowd, PRINTED_KEYS).join('\n')}\n`,
    screenLines: (columns, rows) => {
      const rowsPerTable = Math.max(1, Math.floor((rows - LINES_AROUND_GROUPS) / 2));
      return crowdLines(crowd, rowsPerTable, columns).map((line) => line.slice(0, columns));
    },
  };
}

async function fetchTop(admin: AdminListener, flags: TopFlags): Promise<readonly LimitTop[]> {
  const listed = await callAdmin(admin, '/v1/limits', { field: 'limits' });
  const { limits } = listed as { readonly limits: readonly ShownLimit[] };
  const chosen = limits.filter(({ name }) => flags.limit === undefined || name === flags.limit);
  const hasTooMany = flags.fleet === undefined && chosen.length > MAX_FLEET_LIMITS;
  const getTop = (limit: string): Promise<Counts<Top>> => {
    const query = { limit, count: String(MAX_KEYS) };
    const endpoint = { path: '/v1/top', query, field: 'requested' };
    return fetchCounts<Top>(admin, endpoint, hasTooMany ? false : flags.fleet);
  };

  // For an unknown name, the error of the admin API suggests a similar one.
  if (flags.limit !== undefined && chosen.length === 0) await getTop(flags.limit);
  const whyAlone = 'this instance only; to cover all instances, use --limit';
  return Promise.all(
    chosen.map(async (limit) => {
      const { response, warning } = await getTop(limit.name);
      return { limit, top: hasTooMany ? { ...response, whyAlone } : response, warning };
    }),
  );
}

function plainText(limits: readonly LimitTop[], { json }: TopFlags): string {
  if (json === true) {
    return limits.map(({ limit, top }) => jsonLine({ ...top, sharing: limit.sharing })).join('');
  }
  if (limits.length === 0) return 'no limits are configured\n';
  const tables = limits.map(({ limit, top }) => topLines(limit, top, rowsOf(top), undefined));
  return `${tables.map((lines) => lines.join('\n')).join('\n\n')}\n`;
}

/** Leaves out the sentence for readers. For scripts, a missing `fleet` means one instance. */
function jsonLine<Response extends Covered>({ whyAlone: _whyAlone, ...fields }: Response): string {
  return `${printableJson(fields)}\n`;
}

/** Returns the lines for {@link PRINTED_KEYS} keys in each ranking, and a heading between them. */
function rowsOf({ upstreamMs }: Top): number {
  if (upstreamMs === undefined) return PRINTED_KEYS;
  return PRINTED_KEYS + 1 + Math.min(PRINTED_KEYS, upstreamMs.length);
}

/** Fills the terminal, and refreshes it until the user quits. An error keeps the last keys. */
async function showOnScreen(
  admin: AdminListener,
  first: View,
  flags: TopFlags,
  intervalMs: number,
): Promise<void> {
  const { stdout } = process;
  let view = first;
  let error: string | undefined;
  const draw = (): void => {
    const rows = stdout.rows || DEFAULT_ROWS;
    // In a line that fills the last column, the command that clears the rest would delete the last
    // character.
    const lines = frameLines(admin, view, error, (stdout.columns || DEFAULT_COLUMNS) - 1, rows);
    stdout.write(frameText(lines.slice(0, rows)));
  };

  const keyboard = listenForQuit();
  stdout.on('resize', draw);
  stdout.write(ENTER_FULL_SCREEN);
  try {
    draw();
    await repeat(intervalMs, keyboard.quit, async () => {
      try {
        view = await fetchView(admin, flags);
        error = undefined;
      } catch (reason) {
        error = reasonOf(reason);
      }
      draw();
    });
  } finally {
    keyboard.stop();
    stdout.write(LEAVE_FULL_SCREEN);
  }
}

function frameLines(
  admin: AdminListener,
  view: View,
  error: string | undefined,
  columns: number,
  rows: number,
): string[] {
  const time = new Date(systemClock.now())
    .toISOString()
    .slice('YYYY-MM-DDT'.length, -'.000Z'.length);
  const problem = error ?? view.warning;
  const head = [
    `sluice top  ${admin.url}  ${time} UTC  q: quit`,
    problem === undefined ? '' : `! ${printable(problem)}`,
  ].map((line) => line.slice(0, columns));
  return [...head, ...view.screenLines(columns, rows - head.length)];
}

function limitLines(limits: readonly LimitTop[], columns: number, rows: number): string[] {
  if (limits.length === 0) return ['no limits are configured'];

  const rowsPerLimit = Math.floor(rows / limits.length);
  const keys = Math.max(1, rowsPerLimit - LINES_AROUND_KEYS);
  return limits.flatMap(({ limit, top }) => [...topLines(limit, top, keys, columns), '']);
}

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/** Runs `refresh` every `ms` until a signal or `ended`. Rejects if `refresh` does. */
async function repeat(
  ms: number,
  ended: Promise<void>,
  refresh: () => Promise<void>,
): Promise<void> {
  const signaled = Promise.race(SIGNALS.map((signal) => once(process, signal)));
  let isOver = false;
  const over = Promise.race([signaled, ended]).then(() => {
    isOver = true;
  });
  while (!isOver) {
    // The timers of the clock do not keep the process alive.
    await Promise.race([over, sleep(ms)]);
    if (!isOver) await Promise.race([over, refresh()]);
  }
}
