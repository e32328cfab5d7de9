/** `sluice top`: shows the busiest and most throttled keys of a running instance. */
import { once } from 'node:events';
import { setTimeout } from 'node:timers/promises';
import { systemClock } from '../core/clock.ts';
import { reasonOf, SluiceError } from '../core/errors.ts';
import { DURATION_HINT, parseDuration } from '../core/units.ts';
import { adminUrl, callAdmin, parseAdminFlag } from './admin-client.ts';
import { print, usageError } from './program.ts';

export interface TopFlags {
  readonly admin?: string;
  readonly limit?: string;
  readonly fleet?: boolean;
  readonly once?: boolean;
  readonly json?: boolean;
  readonly interval: string;
}

interface LimitTop {
  readonly limit: ShownLimit;
  readonly top: Top;
}

/** A limit in the response to `GET /v1/limits`. */
interface ShownLimit {
  readonly name: string;
  readonly key: readonly string[];
  readonly rates: readonly string[];
  readonly max?: number;
  readonly mode: string;
}

/** The response to `GET /v1/top`. */
interface Top {
  readonly limit: string;
  readonly seconds: number;
  readonly requested: readonly TopKey[];
  readonly denied: readonly TopKey[];
  /** In units. Empty if each request costs one. */
  readonly used: readonly TopKey[];
  readonly fleet?: { readonly instances: readonly object[]; readonly missing: readonly string[] };
}

interface TopKey {
  readonly key: string;
  readonly count: number;
}

/** Keys requested of each limit, and those printed without a terminal. */
const MAX_KEYS = 100;
const PRINTED_KEYS = 10;
const MIN_INTERVAL_MS = 200;

/**
 * Refreshes every interval until a signal or `q`; prints plain lines if standard output is not a
 * terminal. Returns the exit code: 1 if the first request to the instance fails.
 * @throws SluiceError SLUICE_USAGE if a flag is wrong
 */
export async function topCommand(flags: TopFlags): Promise<number> {
  const url = adminUrl(parseAdminFlag(flags.admin));
  const intervalMs = parseDuration(flags.interval);
  if (intervalMs === undefined || intervalMs < MIN_INTERVAL_MS) {
    throw usageError(`--interval: at least ${MIN_INTERVAL_MS}ms (${DURATION_HINT})`);
  }
  let limits: readonly LimitTop[];
  try {
    limits = await fetchTop(url, flags);
  } catch (error) {
    printError(error);
    return 1;
  }
  if (process.stdout.isTTY && flags.once !== true && flags.json !== true) {
    await showOnScreen(url, limits, flags, intervalMs);
    return 0;
  }
  await print(plainText(limits, flags));
  if (flags.once === true) return 0;
  const outputClosed = new Promise<void>((resolve) =>
    process.stdout.once('error', () => resolve()),
  );
  await repeat(intervalMs, outputClosed, async () => {
    try {
      await print(plainText(await fetchTop(url, flags), flags));
    } catch (error) {
      if (error instanceof SluiceError) throw error;
      // The instance may be restarting.
      printError(error);
    }
  });
  return 0;
}

function printError(error: unknown): void {
  process.stderr.write(`sluice: ${printable(reasonOf(error))}\n`);
}

async function fetchTop(url: string, flags: TopFlags): Promise<readonly LimitTop[]> {
  const get = (path: string): Promise<unknown> => callAdmin(url, path);
  const { limits } = (await get('/v1/limits')) as { readonly limits?: readonly ShownLimit[] };
  if (limits === undefined) throw new Error(`${url} is not the admin listener of Sluice`);
  const getTop = (name: string): Promise<unknown> => {
    const fleet = flags.fleet === true ? '&fleet=true' : '';
    return get(`/v1/top?limit=${encodeURIComponent(name)}&count=${MAX_KEYS}${fleet}`);
  };
  const chosen = limits.filter(({ name }) => flags.limit === undefined || name === flags.limit);
  // For an unknown name, the error of the admin API suggests a similar one.
  if (flags.limit !== undefined && chosen.length === 0) await getTop(flags.limit);
  return Promise.all(
    chosen.map(async (limit) => ({ limit, top: (await getTop(limit.name)) as Top })),
  );
}

function plainText(limits: readonly LimitTop[], { json }: TopFlags): string {
  if (json === true) return limits.map(({ top }) => `${JSON.stringify(top)}\n`).join('');
  if (limits.length === 0) return 'no limits are configured\n';
  return `${limits.map(({ limit, top }) => topLines(limit, top, PRINTED_KEYS, undefined).join('\n')).join('\n\n')}\n`;
}

async function showOnScreen(
  url: string,
  first: readonly LimitTop[],
  flags: TopFlags,
  intervalMs: number,
): Promise<void> {
  const { stdout } = process;
  let limits = first;
  let error = '';
  const draw = (): void => {
    const rows = stdout.rows || 24;
    // In a line that fills the last column, the command that clears the rest would delete the last
    // character.
    const lines = frameLines(url, limits, error, (stdout.columns || 80) - 1, rows);
    // Overwriting each line up to its end does not flicker.
    const shown = lines.slice(0, rows).map((line) => `${line}\x1b[K`);
    stdout.write(`${BEGIN}${shown.join('\r\n')}${END}`);
  };
  const keyboard = listenForQuit();
  stdout.on('resize', draw);
  stdout.write(ENTER);
  try {
    draw();
    await repeat(intervalMs, keyboard.quit, async () => {
      try {
        limits = await fetchTop(url, flags);
        error = '';
      } catch (reason) {
        error = `! ${printable(reasonOf(reason))}`;
      }
      draw();
    });
  } finally {
    keyboard.stop();
    stdout.write(LEAVE);
  }
}

function frameLines(
  url: string,
  limits: readonly LimitTop[],
  error: string,
  columns: number,
  rows: number,
): string[] {
  const time = new Date(systemClock.now()).toISOString().slice(11, 19);
  const head = [`sluice top  ${url}  ${time} UTC  q: quit`, error].map((line) =>
    line.slice(0, columns),
  );
  if (limits.length === 0) return [...head, 'no limits are configured'];
  // Each limit takes three more lines: its description, the column names, and an empty one.
  const keys = Math.max(1, Math.floor((rows - head.length) / limits.length) - 3);
  return [
    ...head,
    ...limits.flatMap(({ limit, top }) => [...topLines(limit, top, keys, columns), '']),
  ];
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
    await Promise.race([over, setTimeout(ms)]);
    if (!isOver) await Promise.race([over, refresh()]);
  }
}

/** q, Q, Ctrl-C (in raw mode, the terminal sends no signal for it) and Ctrl-D. */
const QUIT_KEYS: ReadonlySet<number> = new Set([0x71, 0x51, 3, 4]);

function listenForQuit(): { readonly quit: Promise<void>; stop(): void } {
  const { promise: quit, resolve } = Promise.withResolvers<void>();
  const input = process.stdin;
  if (!input.isTTY) return { quit, stop() {} };
  const onData = (bytes: Buffer): void => {
    if (bytes.some((byte) => QUIT_KEYS.has(byte))) resolve();
  };
  input.setRawMode(true);
  input.on('data', onData);
  return {
    quit,
    stop() {
      input.off('data', onData);
      input.setRawMode(false);
      input.pause();
    },
  };
}

/** Width of a column of numbers: up to 9,999,999. */
const COLUMN = 10;
const BAR = 16;
const EIGHTHS = ['', '▏', '▎', '▍', '▌', '▋', '▊', '▉'];

/**
 * A line that describes the limit, a line of column names, and one for each key, at most `rows` of
 * these.
 * @param columns width of the terminal; undefined: lines are not cut and have no bars
 */
export function topLines(
  limit: ShownLimit,
  top: Top,
  rows: number,
  columns: number | undefined,
): string[] {
  const [unit, busiest] = top.used.length > 0 ? ['units', top.used] : ['requests', top.requested];
  const denied = new Map(top.denied.map(({ key, count }) => [key, count]));
  const checked = new Set(busiest.map(({ key }) => key));
  const keys: { readonly key: string; readonly checked?: number; readonly denied: number }[] = [
    ...busiest.map(({ key, count }) => ({ key, checked: count, denied: denied.get(key) ?? 0 })),
    ...top.denied
      .filter(({ key }) => !checked.has(key))
      .map(({ key, count }) => ({ key, denied: count })),
  ];
  const most = Math.max(1, busiest[0]?.count ?? 0);
  const bar = (part: number): string => (columns === undefined ? '' : `${barOf(part)} `);
  const lines = keys
    .slice(0, rows)
    .map(
      (each) =>
        `${cell(each.checked)}${cell(each.denied)}  ${bar((each.checked ?? 0) / most)}${printable(each.key)}`,
    );
  const names = `${unit.padStart(COLUMN)}${'throttled'.padStart(COLUMN)}  ${bar(0)}key`;
  const body = lines.length === 0 ? ['  no recent requests'] : [names, ...lines];
  return [printable(describe(limit, top)), ...body].map((line) =>
    columns === undefined ? line : [...line].slice(0, columns).join(''),
  );
}

function describe({ name, key, rates, max, mode }: ShownLimit, { seconds, fleet }: Top): string {
  const rule = max === undefined ? rates.join(' and ') : `${max} in flight`;
  const shadow = mode === 'shadow' ? ', shadow mode' : '';
  const text = `${name}: ${rule} by ${key.join(' + ')}${shadow}; last ${Math.round(seconds)} s`;
  if (fleet === undefined) return text;
  const { instances, missing } = fleet;
  const all = instances.length + missing.length;
  const absent = missing.length === 0 ? '' : ` (no response: ${missing.join(', ')})`;
  return `${text}; ${instances.length} of ${all} ${all === 1 ? 'instance' : 'instances'}${absent}`;
}

/** @param value undefined: not among the busiest keys */
function cell(value: number | undefined): string {
  return (value === undefined ? 'few' : value.toLocaleString('en-GB')).padStart(COLUMN);
}

function barOf(part: number): string {
  const eighths = Math.round(Math.min(1, part) * BAR * 8);
  return `${'█'.repeat(eighths >> 3)}${EIGHTHS[eighths & 7] ?? ''}`.padEnd(BAR);
}

/**
 * Replaces characters that could move the cursor, or change colors or the writing direction: names
 * and keys come from others.
 */
export function printable(text: string): string {
  return text.replaceAll(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Cs}]/gu, '\ufffd');
}

/** The alternate screen, without a cursor and line wrapping. */
const ENTER = '\x1b[?1049h\x1b[?25l\x1b[?7l';
const LEAVE = '\x1b[?7h\x1b[?25h\x1b[?1049l';
/** Terminals with synchronized updates show a frame at once. Others ignore this. */
const BEGIN = '\x1b[?2026h\x1b[H';
const END = '\x1b[J\x1b[?2026l';
