/** Formats numbers. A narrow no-break space precedes the unit. */

const GAP = '\u202f';
const whole = lazyFormat('en-GB', { maximumFractionDigits: 0 });

/**
 * @param {number} value
 * @returns {string} 0, 0.4, 7.2, 83, 1,204, 12.3k, 4.1M
 */
export function amount(value) {
  if (value === 0) return '0';
  if (value < 0.05) return '<0.1';
  if (value < 9.95) return value.toFixed(1);
  if (value < 9_999.5) return whole(value);
  if (value < 999_500) return `${short(value / 1e3)}k`;
  return `${short(value / 1e6)}M`;
}

/**
 * Formats amounts and their sum so that the shown parts add up to the shown total. All parts are
 * rounded down, and those with the largest remainders are then rounded up.
 * @param {readonly number[]} values
 * @returns {{ parts: string[], total: string }} 33.4, 33.4 and 33.4 become 34, 33, 33 and 100
 */
export function amountsWithTotal(values) {
  const sum = sumOf(values);
  const hasTenths = sum < 99.95;
  const stepsPerUnit = hasTenths ? 10 : 1;
  const totalSteps = Math.round(sum * stepsPerUnit);

  const parts = values.map((value) => {
    const exact = value * stepsPerUnit;
    return { value, steps: Math.floor(exact), remainder: exact % 1 };
  });
  const spareSteps = totalSteps - sumOf(parts.map(({ steps }) => steps));
  const largestFirst = parts.toSorted((a, b) => b.remainder - a.remainder);
  for (const part of largestFirst.slice(0, spareSteps)) part.steps += 1;

  /** @type {(value: number, steps: number) => string} */
  const textOf = (value, steps) => {
    if (value === 0) return '0';
    if (steps === 0) return `<${1 / stepsPerUnit}`;
    return hasTenths ? (steps / stepsPerUnit).toFixed(1) : count(steps);
  };
  return {
    parts: parts.map(({ value, steps }) => textOf(value, steps)),
    total: textOf(sum, totalSteps),
  };
}

/** @param {readonly number[]} values */
export function sumOf(values) {
  return values.reduce((sum, value) => sum + value, 0);
}

/** @param {number} value */
function short(value) {
  return value < 99.95 ? value.toFixed(1) : value.toFixed(0);
}

/**
 * @param {number} value
 * @returns {string} with all its digits
 */
export function count(value) {
  return whole(value);
}

const UNITS_PER_DOLLAR = 1e6;
const dollars = lazyFormat('en-US', {
  style: 'currency',
  currency: 'USD',
  maximumFractionDigits: 6,
});

/**
 * @param {number} units millionths of a dollar
 * @returns {string} $50.00, $0.000125
 */
export function money(units) {
  return dollars(units / UNITS_PER_DOLLAR);
}

/**
 * @param {number} units millionths of a dollar
 * @returns {string} $0.0012, $1.23, $52, $12.3k
 */
export function shortMoney(units) {
  const value = units / UNITS_PER_DOLLAR;
  if (value >= 10) return `$${amount(value)}`;
  return dollars(Number(value.toPrecision(value < 1 ? 2 : 3)));
}

/**
 * @param {string} rate a rate, or a policy that starts with one
 * @returns {boolean} whether its units are millionths of a dollar
 */
export function isBudget(rate) {
  return rate.startsWith('$');
}

/**
 * @param {readonly string[]} rates
 * @param {number} [burst] the size of a token bucket
 * @returns {string} 10/1s and 500/1h, or 5/1h (burst 20)
 */
export function ratesText(rates, burst) {
  return rates.join(' and ') + (burst === undefined ? '' : ` (burst ${count(burst)})`);
}

/**
 * @param {number} part
 * @returns {string} 0%, <0.1%, 0.4%, 12%, >99.9%
 */
export function percent(part) {
  const value = part * 100;
  if (value > 0 && value < 0.1) return '<0.1%';
  if (value > 99.9 && value < 100) return '>99.9%';
  return `${value.toFixed(value > 0 && value < 9.95 ? 1 : 0)}%`;
}

/**
 * @param {number} seconds
 * @returns {string} 45 µs, 1.2 ms, 340 ms, 1.4 s
 */
export function secondsText(seconds) {
  if (seconds < 0.000_999_5) return `${(seconds * 1e6).toFixed(0)}${GAP}µs`;
  if (seconds < 0.009_95) return `${(seconds * 1e3).toFixed(1)}${GAP}ms`;
  if (seconds < 0.999_5) return `${(seconds * 1e3).toFixed(0)}${GAP}ms`;
  return `${seconds.toFixed(1)}${GAP}s`;
}

/**
 * @param {{ readonly p50: number, readonly p99: number }} latency in seconds
 * @returns {string} median 1.2 ms, p99 340 ms, which a line can break only at the comma
 */
export function latencyText({ p50, p99 }) {
  return `median\u00a0${secondsText(p50)}, p99\u00a0${secondsText(p99)}`;
}

/**
 * Returns the lag for a table, or a dash if the instance has not reported it.
 * @param {{ readonly lag: { readonly p99: number }, readonly overloaded: boolean }} [eventLoop]
 */
export function lagText(eventLoop) {
  if (eventLoop === undefined) return '–';
  return secondsText(eventLoop.lag.p99) + (eventLoop.overloaded ? ', overloaded' : '');
}

/**
 * @param {number} seconds
 * @returns {string} 1,260 s
 */
export function wholeSeconds(seconds) {
  return `${count(seconds)}${GAP}s`;
}

/**
 * @param {number} ms
 * @returns {string} rounded down, with two units from one hour on: 12 s, 4 min, 3 h 12 min, 5 d 2 h
 */
export function span(ms) {
  const total = Math.max(0, Math.floor(ms / 1000));
  const minutes = Math.floor(total / 60);
  const hours = Math.floor(minutes / 60);
  if (total < 60) return `${total}${GAP}s`;
  if (minutes < 60) return `${minutes}${GAP}min`;
  if (hours < 24) return `${hours}${GAP}h ${minutes % 60}${GAP}min`;
  return `${Math.floor(hours / 24)}${GAP}d ${hours % 24}${GAP}h`;
}

/**
 * @param {string} iso
 * @param {string} now
 * @returns {string}
 */
export function ago(iso, now) {
  return `${span(Date.parse(now) - Date.parse(iso))} ago`;
}

/**
 * Returns the time of day in UTC. The messages of the admin API and the commands also use UTC, so
 * that all times can be compared.
 * @param {number} ms since 1970
 * @param {'short' | 'medium'} timeStyle 14:05 or 14:05:30
 */
export function clockText(ms, timeStyle) {
  return new Date(ms).toISOString().slice(11, timeStyle === 'short' ? 16 : 19);
}

/**
 * @param {string} iso
 * @param {string} now
 * @returns {string} 14:05 UTC, and the date if that is more than a day ago
 */
export function timeOf(iso, now) {
  const ms = Date.parse(iso);
  const isOld = Date.parse(now) - ms > 86_400_000;
  const date = isOld ? `${new Date(ms).toISOString().slice(0, 10)} ` : '';
  return `${date}${clockText(ms, 'short')} UTC`;
}

/**
 * @param {number} n
 * @param {string} one
 * @param {string} [many]
 */
export function plural(n, one, many = `${one}s`) {
  return `${count(n)} ${n === 1 ? one : many}`;
}

/** @param {number} requests */
export function unansweredText(requests) {
  return plural(requests, 'unanswered request');
}

/**
 * @param {readonly string[]} names
 * @param {number} leftOut the number of further names that the API has left out of a long list
 * @returns {string} a, b, c and 9 more
 */
export function listed(names, leftOut = 0) {
  const more = names.length + leftOut - 3;
  return names.slice(0, 3).join(', ') + (more > 0 ? ` and ${count(more)} more` : '');
}

/**
 * @param {{ readonly cause: string, readonly hint?: string }} error of an upstream
 * @returns {string} with the next step
 */
export function causeOf({ cause, hint }) {
  return hint === undefined ? cause : `${cause}: ${hint}`;
}

/**
 * @typedef {object} ClientNames
 * @property {string} key
 * @property {string} [name]
 * @property {string} [label]
 * @property {string} [team]
 */

/**
 * Writes each `*` of an ID or a key as `%2A`, so that a block does not take it for a pattern.
 * @param {string} id
 */
export function withLiteralStars(id) {
  return id.replaceAll('*', '%2A');
}

/**
 * Writes the paths in a key as they appear in a URL. The notation of keys encodes `%`, `,` and `=`,
 * so the path `/a%20b` has the key `/a%2520b`.
 * @param {string} key
 */
export function withPlainPaths(key) {
  const parts = key.split(',').map((part) => {
    const isPath = part.startsWith('/') || part.startsWith('path=/');
    return isPath ? part.replaceAll(/%(?:25|2C|3D)/g, decodeURIComponent) : part;
  });
  return parts.join();
}

/**
 * Writes the teams in an ID or a key without percent escapes. The result is only for display,
 * because the name of a team can contain a comma.
 * @param {string} key
 * @param {readonly string[]} [parts] the setting `key` of the limit, if it is the key of a limit
 */
export function withPlainTeams(key, parts = []) {
  const texts = key.split(',').map((text, i) => {
    const [firstSource] = parts[i]?.split('|') ?? [];
    const source = text.includes('=') ? text.split('=')[0] : firstSource;
    try {
      return source === 'customer:team' ? decodeURIComponent(text) : text;
    } catch {
      // A block can name a team whose escapes are not UTF-8.
      return text;
    }
  });
  return texts.join();
}

/**
 * Returns the label of a client, or else its team and its key. A team alone could be mistaken for
 * all of its members.
 * @param {ClientNames} client
 */
export function clientName(client) {
  const { label, team } = client;
  if (label !== undefined) return label;
  return team === undefined ? shortKey(client) : `${team} (${shortKey(client)})`;
}

/**
 * Returns the name or the ID of a key, with short hashes. In a narrow column, a source would hide
 * the value, so a hash has no source, and a claim whose name is a URL keeps only the last segment.
 * @param {ClientNames} client
 */
function shortKey({ key, name = withPlainPaths(key) }) {
  return name
    .replace(/^ip=/, '')
    .replaceAll(/(?:[^,=]+=)?sha256=([\w-]{8})[\w-]+/g, '$1…')
    .replaceAll(/jwt[:@][^,=]*\/([^,=]+)=([^,]+)/g, '$2 ($1)');
}

/**
 * Adds the key to each label that several keys of a list share.
 * @template {ClientNames} Client
 * @param {readonly Client[]} clients
 * @returns {Client[]}
 */
export function withDistinctLabels(clients) {
  const byLabel = Map.groupBy(clients, ({ label }) => label);
  return clients.map((client) => {
    const { label } = client;
    if (label === undefined) return client;

    const isShared = byLabel.get(label)?.some((other) => shortKey(other) !== shortKey(client));
    return isShared ? { ...client, label: `${label} (${shortKey(client)})` } : client;
  });
}

/**
 * Says why a client has other numbers than its limit. The text is empty if no reason is known.
 * @param {{ readonly plan?: string, readonly overridden?: boolean }} client
 */
export function planText({ plan, overridden }) {
  if (overridden) return 'override';
  return plan === undefined ? '' : `plan ${plan}`;
}

/**
 * @param {string} iso
 * @returns {string} 2026-12-24 18:00:05 UTC
 */
export function utcText(iso) {
  return `${new Date(iso).toISOString().slice(0, 19).replace('T', ' ')} UTC`;
}

/**
 * @param {string} iso
 * @returns {string} until 2026-12-24 18:00 UTC
 */
export function untilText(iso) {
  return `until ${new Date(iso).toISOString().slice(0, 16).replace('T', ' ')} UTC`;
}

/**
 * Returns a function that formats numbers. Each instance imports this module, and the first format
 * of a process loads locale data, so a format is created only when it is used.
 * @param {string} locale
 * @param {Intl.NumberFormatOptions} options
 * @returns {(value: number) => string}
 */
function lazyFormat(locale, options) {
  /** @type {Intl.NumberFormat | undefined} */
  let format;
  return (value) => {
    format ??= new Intl.NumberFormat(locale, options);
    return format.format(value);
  };
}
