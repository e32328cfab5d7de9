/**
 * Measures `wait`, `follow` and `fair` with three gateways and Redis, in about 80 seconds.
 *
 * usage: npm run bench:waiting [-- --only batch,follow,heavy,flood,hang]
 *
 * Prints a Markdown table, and exits with 1 if a target is missed. Needs an otherwise idle machine.
 */
import { parseArgs } from 'node:util';
import type { Fleet } from './fleet.ts';
import { startFleet } from './fleet.ts';
import {
  HANG_BOUND,
  HANG_WAIT_MS,
  LIMITS,
  measureBatch,
  measureFollow,
  measureHang,
  measureOverload,
  RATE,
} from './scenarios.ts';

const REDIS_TIMEOUT_MS = 250;

interface Row {
  readonly name: string;
  readonly measured: string;
  readonly target?: { readonly text: string; readonly isMet: boolean };
}

type Format = (value: number) => string;

const plain: Format = (value) => String(Number(value.toFixed(1)));
const percent: Format = (share) => `${plain(100 * share)}%`;
const milliseconds: Format = (ms) => `${ms} ms`;

function atMost(name: string, value: number, bound: number, format = plain): Row {
  const target = { text: `≤ ${format(bound)}`, isMet: value <= bound };
  return { name, measured: format(value), target };
}

function atLeast(name: string, value: number, bound: number, format = percent): Row {
  const target = { text: `≥ ${format(bound)}`, isMet: value >= bound };
  return { name, measured: format(value), target };
}

async function batchRows(fleet: Fleet): Promise<Row[]> {
  const result = await measureBatch(fleet, 100);
  return [
    atLeast('calls that succeed', result.succeeded, result.calls, plain),
    atMost(`calls ahead of ${RATE}/1s`, result.earlyCalls, 0),
    { name: 'busiest second at the provider, with jitter', measured: plain(result.busiestSecond) },
    atLeast('share of the limit used', result.usedShare, 0.95),
    atMost('Redis calls for each call', result.redisCallsEach, 6),
  ];
}

/** The two cases without a target show what `follow` cannot prevent. */
async function followRows(fleet: Fleet): Promise<Row[]> {
  const shares = await Promise.all([
    rejectedShare('follow-paced', 5_000),
    rejectedShare('follow-paced-short', 1_000),
    rejectedShare('follow-bursts', 5_000),
  ]);
  const [paced, pacedShort, bursts] = shares;
  return [
    atMost('429s: `burst: 5`, the provider allows 150/5s', paced, 0.05, percent),
    { name: '429s: `burst: 5`, the provider allows 30/1s', measured: percent(pacedShort) },
    { name: '429s: sliding window, the provider allows 150/5s', measured: percent(bursts) },
  ];

  async function rejectedShare(limit: keyof typeof LIMITS, windowMs: number): Promise<number> {
    const { rejected, calls } = await measureFollow(fleet, limit, { count: 360, windowMs });
    return rejected / calls;
  }
}

async function overloadRows(fleet: Fleet, attack: 'heavy' | 'flood'): Promise<Row[]> {
  const result = await measureOverload(fleet, attack);
  return [
    atLeast('light requests that succeed', result.lightSucceeded / result.lightCalls, 0.99),
    { name: 'slowest light request', measured: milliseconds(result.slowestLightMs) },
    atLeast('goodput', result.goodput, 0.9),
  ];
}

async function hangRows(fleet: Fleet): Promise<Row[]> {
  const result = await measureHang(fleet, 5_000);
  return [
    atLeast('answered with 200 or 429', result.succeeded + result.throttled, result.calls, plain),
    { name: 'calls that succeed', measured: plain(result.succeeded) },
    atMost('busiest second at the provider', result.busiestSecond, HANG_BOUND),
    atMost('slowest response', result.slowestMs, HANG_WAIT_MS + REDIS_TIMEOUT_MS, milliseconds),
  ];
}

const SCENARIOS: Readonly<Record<string, (fleet: Fleet) => Promise<Row[]>>> = {
  batch: batchRows,
  follow: followRows,
  heavy: (fleet) => overloadRows(fleet, 'heavy'),
  flood: (fleet) => overloadRows(fleet, 'flood'),
  hang: hangRows,
};

const names = Object.keys(SCENARIOS);
const { values } = parseArgs({ options: { only: { type: 'string', default: names.join(',') } } });
const selected = values.only.split(',');
if (!selected.every((name) => names.includes(name))) {
  process.stderr.write(`--only: expected some of ${names.join(',')}, got ${values.only}\n`);
  process.exit(2);
}

await using fleet = await startFleet(LIMITS, REDIS_TIMEOUT_MS);
process.stdout.write('| scenario | value | measured | target | met |\n');
process.stdout.write('| --- | --- | --- | --- | --- |\n');
for (const [scenario, measure] of Object.entries(SCENARIOS)) {
  if (!selected.includes(scenario)) continue;

  for (const { name, measured, target } of await measure(fleet)) {
    const verdict = target ? `${target.text} | ${target.isMet ? 'yes' : '**no**'}` : '– | –';
    process.stdout.write(`| ${scenario} | ${name} | ${measured} | ${verdict} |\n`);
    if (target?.isMet === false) process.exitCode = 1;
  }
}
