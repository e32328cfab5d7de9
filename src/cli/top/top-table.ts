/** Formats the busiest keys of a limit as the table that `sluice top` shows. */

import { formatMoney } from '../../base/money.ts';
import { plural } from '../../base/text/plural.ts';
import { printable } from '../../base/text/printable.ts';
import type { TitledKey } from '../../extensions/dashboard/top-keys/key-titles.ts';
import { titleOf } from '../../extensions/dashboard/top-keys/key-titles.ts';

/** A limit in the response to `GET /v1/limits`. */
export interface ShownLimit {
  readonly name: string;
  readonly key: readonly string[];
  readonly ipv4Prefix?: number;
  readonly ipv6Prefix?: number;
  readonly rates: readonly string[];
  readonly burst?: number;
  readonly max?: number;
  readonly mode: string;
  readonly sharing?: string;
  readonly planCount?: number;
}

/** The response to `GET /v1/top`. */
export interface Top extends Covered {
  readonly limit: string;
  readonly seconds: number;
  readonly requested: readonly TopKey[];
  readonly denied: readonly TopKey[];
  /** In units. Empty if each request costs one. */
  readonly used: readonly TopKey[];
  /** In milliseconds. It is absent if no request was forwarded. */
  readonly upstreamMs?: readonly TopKey[];
}

/** Counts, with the instances that they cover. Without `fleet`, they are those of one instance. */
export interface Covered {
  readonly fleet?: Coverage;
  /** The command sets this if it covers only one instance, although `--no-fleet` is not given. */
  readonly whyAlone?: string;
}

/** The instances whose keys are included. */
interface Coverage {
  readonly instances: readonly object[];
  readonly missing: readonly string[];
  /** The number of all instances, if only a sample of them was asked. */
  readonly sampledFrom?: number;
}

interface TopKey extends TitledKey {
  readonly count: number;
  /** It is only set in the list of denied keys. */
  readonly banned?: boolean;
}

/** The number of missing instances that are named. */
const MAX_NAMED = 8;
/** Width of a column of numbers: up to 9,999,999. */
const COLUMN = 10;
/** The units of a budget. */
const CENT = 10_000;
const DOLLAR = 100 * CENT;
/** Width of the longest bar, in characters. */
const BAR = 16;
/** The last character of a bar, by the number of eighths that it fills. */
const EIGHTHS = ['', '▏', '▎', '▍', '▌', '▋', '▊', '▉'];
/** Matches a named source before a value, such as `jwt:sub` in `jwt:sub=42`. */
const SOURCE = /[^,= ]+:[^,= ]+(?==)/;

interface Row {
  readonly key: string;
  /** Requests or units. The number is unknown for a throttled key that is not among the busiest. */
  readonly checked: number | undefined;
  readonly denied: number;
  readonly isBanned: boolean;
}

/**
 * Returns a line that describes the limit, the names of the columns, and at most `rows` further
 * lines: the busiest keys, and then the keys with the most upstream time.
 * @param columns the width of the terminal; without one, lines are not cut and have no bars
 */
export function topLines(
  limit: ShownLimit,
  top: Top,
  rows: number,
  columns: number | undefined,
): string[] {
  const hasCosts = top.used.length > 0;
  const isMoney = hasCosts && limit.rates.some((rate) => rate.startsWith('$'));
  const unitOfCosts = isMoney ? 'spent' : 'units';
  const unit = hasCosts ? unitOfCosts : 'requests';
  const busiest = hasCosts ? top.used : top.requested;

  const most = Math.max(1, busiest[0]?.count ?? 0);
  const usedCell = isMoney ? moneyCell : cell;
  const isShadow = limit.mode === 'shadow';
  const deniedHeading = isShadow ? '  would throttle' : 'throttled'.padStart(COLUMN);
  const deniedCell = (denied: number): string => cell(denied).padStart(deniedHeading.length);
  const banMark = isShadow ? '  would be banned' : '  banned';
  const width = COLUMN + deniedHeading.length;
  const room = (columns ?? Number.POSITIVE_INFINITY) - width - '  '.length;

  // Operators copy keys, so the bars make room for a key with its source.
  const hasBars =
    columns !== undefined &&
    [...busiest, ...top.denied, ...(top.upstreamMs ?? [])].every(
      (entry) => !SOURCE.test(entry.key) || titleOf(entry).length < room - BAR,
    );
  const bar = (count = 0): string => (hasBars ? `${barOf(count / most)} ` : '');
  const lineOf = ({ key, checked, denied, isBanned }: Row): string => {
    const title = `${printable(withShortSource(key, room))}${isBanned ? banMark : ''}`;
    return `${usedCell(checked)}${deniedCell(denied)}  ${bar(checked)}${title}`;
  };

  // The counts of a fleet are sums, which must not be compared with the rate of one instance.
  const scope = limit.sharing === 'local' ? '; the limit applies to each instance' : '';
  const heading = withCoverage(describe(limit, top), describeCoverage(top) + scope, columns);
  // A second line of the heading takes the place of a key.
  const keyRows = Math.max(1, rows - (heading.length - 1));
  // Each ranking gets half of the lines, and the second one needs a line for its heading.
  const times = timeLines(top, Math.floor((keyRows - 1) / 2), width, room, hasBars);
  const lines = rowsOf(busiest, top.denied)
    .slice(0, keyRows - times.length)
    .map(lineOf);
  const names = `${unit.padStart(COLUMN)}${deniedHeading}  ${bar(0)}key`;
  const body = lines.length === 0 ? ['  no recent requests'] : [names, ...lines];
  return [...heading, ...body, ...times].map((line) =>
    columns === undefined ? line : [...line].slice(0, columns).join(''),
  );
}

/**
 * Returns a heading and at most `rows` keys with the most upstream time, or no lines at all.
 * @param width the width of the column of times, in characters
 * @param room the width that remains for bars and keys
 */
function timeLines(
  { upstreamMs = [] }: Top,
  rows: number,
  width: number,
  room: number,
  hasBars: boolean,
): string[] {
  const [first] = upstreamMs;
  if (first === undefined || rows < 1) return [];

  const line = (time: string, ms: number, key: string): string => {
    const bar = hasBars ? `${barOf(ms / first.count)} ` : '';
    return `${time.padStart(width)}  ${bar}${printable(withShortSource(key, room))}`;
  };
  const keys = upstreamMs.slice(0, rows);
  return [
    line('upstream time', 0, 'key'),
    ...keys.map((entry) => line(timeText(entry.count), entry.count, titleOf(entry))),
  ];
}

/** Formats milliseconds: `340 ms`, `1,204.5 s`. */
function timeText(ms: number): string {
  if (ms < 1_000) return `${ms} ms`;
  const digits = { minimumFractionDigits: 1, maximumFractionDigits: 1 };
  return `${(ms / 1_000).toLocaleString('en-GB', digits)} s`;
}

/** Removes the start of a source that would push the value of a key off the screen. */
function withShortSource(title: string, room: number): string {
  const [key = ''] = title.split(' ');
  const excess = key.length - room;
  return excess > 0 ? title.replace(SOURCE, (source) => `…${source.slice(excess + 1)}`) : title;
}

/** Lists the busiest keys, followed by the throttled keys that are not among them. */
function rowsOf(busiest: readonly TopKey[], throttled: readonly TopKey[]): Row[] {
  const denials = new Map(throttled.map((entry) => [entry.key, entry]));
  const busyKeys = new Set(busiest.map(({ key }) => key));
  const others = throttled.filter(({ key }) => !busyKeys.has(key));
  const rowOf = (entry: TopKey, checked: number | undefined): Row => {
    const { count = 0, banned = false } = denials.get(entry.key) ?? {};
    return { key: titleOf(entry), checked, denied: count, isBanned: banned };
  };
  return [
    ...busiest.map((entry) => rowOf(entry, entry.count)),
    ...others.map((entry) => rowOf(entry, undefined)),
  ];
}

/** Describes what a limit counts by, such as `ip (IPv4 /24)`. */
function describeKey({ key, ipv4Prefix, ipv6Prefix }: ShownLimit): string {
  const prefixes = [];
  if (ipv4Prefix !== undefined) prefixes.push(`IPv4 /${ipv4Prefix}`);
  if (ipv6Prefix !== undefined) prefixes.push(`IPv6 /${ipv6Prefix}`);

  const parts = key.join(' + ');
  return prefixes.length === 0 ? parts : `${parts} (${prefixes.join(', ')})`;
}

function describe(limit: ShownLimit, { seconds }: Top): string {
  const { name, rates, burst, max, mode, planCount } = limit;
  const rule = max === undefined ? rates.join(' and ') || 'deny' : `${max} in flight`;
  const shadow = mode === 'shadow' ? ', shadow mode' : '';
  const plans = planCount === undefined ? '' : `, ${plural(planCount, 'plan')}`;
  const size = burst === undefined ? '' : ` (burst ${burst})`;
  const settings = `${rule}${size} by ${describeKey(limit)}${plans}${shadow}`;
  return `${name}: ${settings}; last ${Math.round(seconds)} s`;
}

/**
 * Adds the covered instances to a heading. They get a line of their own if the terminal would cut
 * them off.
 */
export function withCoverage(
  heading: string,
  coverage: string,
  columns = Number.POSITIVE_INFINITY,
): string[] {
  const line = `${heading}; ${coverage}`;
  return (line.length <= columns ? [line] : [heading, `  ${coverage}`]).map(printable);
}

/** Says how many instances are included, and which have not responded. */
export function describeCoverage({ fleet, whyAlone = 'this instance only' }: Covered): string {
  if (fleet === undefined) return `1 instance (${whyAlone})`;

  const { instances, missing, sampledFrom } = fleet;
  const all = sampledFrom ?? instances.length + missing.length;
  const sample = sampledFrom === undefined ? '' : 'sample of ';
  const text = `${sample}${instances.length} of ${plural(all, 'instance')}`;
  if (missing.length === 0) return text;

  const more = missing.length > MAX_NAMED ? ` and ${missing.length - MAX_NAMED} more` : '';
  return `${text} (no response: ${missing.slice(0, MAX_NAMED).join(', ')}${more})`;
}

/** Aligns a number in its column. An unknown number is shown as `few`. */
function cell(value: number | undefined): string {
  return (value === undefined ? 'few' : value.toLocaleString('en-GB')).padStart(COLUMN);
}

/** Aligns millionths of a dollar. From one dollar on, they are rounded to cents, so they fit. */
function moneyCell(units: number | undefined): string {
  if (units === undefined) return cell(units);

  const shown = units < DOLLAR ? units : Math.round(units / CENT) * CENT;
  return formatMoney(shown).padStart(COLUMN);
}

function barOf(part: number): string {
  const eighths = Math.round(Math.min(1, part) * BAR * EIGHTHS.length);
  const whole = '█'.repeat(Math.floor(eighths / EIGHTHS.length));
  return `${whole}${EIGHTHS[eighths % EIGHTHS.length]}`.padEnd(BAR);
}
