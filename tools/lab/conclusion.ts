/** Derives from the results which sharing strategy to choose, and why. */
import { SHARINGS } from '../../src/core/sharings.ts';
import { showCount, showPart } from '../../src/replay/numbers.ts';
import { showMs, timedOutShare } from './table.ts';
import type { Result } from './threads.ts';

/** A longer decision is a noticeable part of a typical response time. */
const MAX_P99_MS = 5;
/** All instances together may send this many. A mesh of over 32 instances sends more. */
const MAX_MESSAGES_PER_SECOND = 10_000;
/** All instances together may send this many. Gossip about thousands of clients sends more. */
const MAX_BYTES_PER_SECOND = 5_000_000;
/** With more timeouts, the errors and the p99 of a row describe `onFailure`, not the strategy. */
const MAX_TIMED_OUT_SHARE = 0.01;
/** Errors within 0.1 percentage points count as equal, because another seed changes as much. */
const SAME_ERROR = 0.001;
/** Amounts of traffic within this factor count as equal. */
const SAME_TRAFFIC = 1.05;

/** A restriction that rules out some strategies. */
interface Situation {
  readonly condition: string;
  readonly permits: (row: Result) => boolean;
}

const SITUATIONS: readonly Situation[] = [
  {
    condition: 'Without Redis or etcd',
    permits: (row) => !needsOf(row).some(isStore),
  },
  {
    condition: 'If no request may wait',
    permits: ({ run }) => !SHARINGS[run.sharing].isRemote,
  },
];

/**
 * Returns a paragraph for each number of instances, each after a blank line. There is no paragraph
 * if fewer than two strategies that share counts were compared.
 */
export function formatConclusion(rows: readonly Result[]): string {
  let text = '';
  for (const [instances, ofSize] of Map.groupBy(rows, ({ run }) => run.instances)) {
    const lines = conclude(instances, ofSize);
    if (lines.length > 0) text += `\n${lines.join('\n')}\n`;
  }
  return text;
}

function conclude(instances: number, rows: readonly Result[]): string[] {
  const shared = rows.filter(({ run }) => run.sharing !== 'local');
  const best = choose(shared);
  if (best === undefined || shared.length < 2) return [];

  const lines = recommend(`With ${instances} instances`, best, shared);
  const recommended = new Set([best]);
  for (const { condition, permits } of SITUATIONS) {
    const permitted = shared.filter(permits);
    const alternative = choose(permitted);
    if (alternative === undefined || recommended.has(alternative)) continue;
    recommended.add(alternative);
    lines.push(...recommend(condition, alternative, permitted));
  }
  return lines;
}

/**
 * Returns the most accurate strategy among the affordable ones, or among all if none is affordable.
 * Between equally accurate strategies, fewer dependencies decide, and then less traffic. A
 * strategy that times out is never chosen.
 */
function choose(rows: readonly Result[]): Result | undefined {
  const working = rows.filter((row) => !timesOut(row));
  const affordable = working.filter((row) => drawbackOf(row) === undefined);
  const candidates = affordable.length > 0 ? affordable : working;

  const smallestError = Math.min(...candidates.map(errorOf));
  const best = candidates.find((row) => errorOf(row) === smallestError);
  if (best === undefined) return undefined;

  const mostAccurate = candidates.filter((row) => isAsAccurate(row, best));
  mostAccurate.sort((a, b) => {
    return needsOf(a).length - needsOf(b).length || trafficOf(a, b) - trafficOf(b, a);
  });
  return mostAccurate[0];
}

/** Whether a row errs no more than another, or by less than the seeds of the two differ. */
function isAsAccurate(row: Result, other: Result): boolean {
  const errorsOf = ({ measures, samples = [measures] }: Result): number[] =>
    samples.map(({ excess, falseDenials }) => excess + falseDenials);
  return Math.min(...errorsOf(row)) <= Math.max(...errorsOf(other)) + SAME_ERROR;
}

function timesOut(row: Result): boolean {
  return timedOutShare(row) > MAX_TIMED_OUT_SHARE;
}

function needsOf({ run }: Result): readonly string[] {
  return SHARINGS[run.sharing].needs;
}

function isStore(need: string): boolean {
  return need !== 'peers';
}

function messagesOf({ measures }: Result): number {
  return measures.messagesPerSecond;
}

/**
 * Returns the traffic of a row for a comparison with another row. It is the product of messages and
 * bytes, so half the messages make up for twice the bytes. The bytes of Redis are not simulated, so
 * a comparison with Redis uses only the messages.
 */
function trafficOf(row: Result, other: Result): number {
  const bytes = row.measures.bytesPerSecond;
  if (bytes === null || other.measures.bytesPerSecond === null) return messagesOf(row);
  return messagesOf(row) * bytes;
}

/** Returns the sum of excess and false denials, as a fraction. */
function errorOf({ measures }: Result): number {
  return measures.excess + measures.falseDenials;
}

/** Names the cost that makes a strategy unaffordable, if it has one. */
function drawbackOf({ measures }: Result): string | undefined {
  const { p99Ms, messagesPerSecond, bytesPerSecond } = measures;
  if (p99Ms > MAX_P99_MS) return `adds ${showMs(p99Ms)}`;
  if (messagesPerSecond > MAX_MESSAGES_PER_SECOND) {
    return `sends ${showCount(messagesPerSecond)} msg/s`;
  }
  if (bytesPerSecond !== null && bytesPerSecond > MAX_BYTES_PER_SECOND) {
    return `sends ${showCount(bytesPerSecond / 1_000_000)} MB/s`;
  }
  return undefined;
}

/** Returns the recommendation, and lines with its ties and the reasons against the others. */
function recommend(condition: string, choice: Result, rows: readonly Result[]): string[] {
  const rivals = rows.filter((row) => row !== choice);
  const byObjection = Map.groupBy(rivals, (rival) => objectionTo(rival, choice));
  const namesOf = (group: readonly Result[]): string[] => group.map(({ run }) => run.sharing);

  const lines = [`${condition}, choose ${choice.run.sharing}: ${describe(choice)}.`];
  const tied = byObjection.get(undefined);
  if (tied !== undefined) lines.push(`  A tie with ${namesOf(tied).join(' and ')}.`);
  const reasons = [...byObjection].flatMap(([objection, group]) =>
    objection === undefined ? [] : `${namesOf(group).join(' or ')} (${objection})`,
  );
  if (reasons.length > 0) lines.push(`  Not ${reasons.join(', ')}.`);
  return lines;
}

/** Names the rule of {@link choose} by which the rival has lost. Returns undefined for a tie. */
function objectionTo(rival: Result, choice: Result): string | undefined {
  if (timesOut(rival)) return 'times out';

  const drawback = drawbackOf(rival);
  if (drawback !== undefined && drawbackOf(choice) === undefined) return drawback;

  if (!isAsAccurate(rival, choice)) return 'less accurate';
  if (needsOf(rival).length > needsOf(choice).length) {
    return `needs ${needsOf(rival).filter(isStore).join(' and ')}`;
  }
  if (trafficOf(rival, choice) > trafficOf(choice, rival) * SAME_TRAFFIC) {
    return messagesOf(rival) > messagesOf(choice) ? 'more messages' : 'more bytes';
  }
  return undefined;
}

function describe(row: Result): string {
  const { excess, falseDenials, p99Ms, messagesPerSecond } = row.measures;
  const errors = `${showPart(excess)} excess, ${showPart(falseDenials)} false denials`;
  const accuracy = errorOf(row) === 0 ? 'exact in this run' : errors;
  const latency = p99Ms === 0 ? 'no wait' : `adds ${showMs(p99Ms)} (p99)`;
  return `${accuracy}, ${latency}, ${showCount(messagesPerSecond)} msg/s`;
}
