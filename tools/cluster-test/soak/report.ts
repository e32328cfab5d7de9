/** Formats the tables of a soak test as Markdown. */
import { table } from '../../reference/markdown.ts';
import type { Check } from './checks.ts';
import type { CountedBy, Findings, Period } from './findings.ts';
import { boundOf } from './findings.ts';
import type { PodMemory } from './metrics.ts';
import { ONE_CONNECTION_KEY } from './traffic.ts';

/** A period, with what was measured while it lasted. */
export interface MeasuredPeriod extends Period {
  /** How far the clock of the clients is ahead of this machine's clock. */
  readonly clockAheadMs: number;
  /** These are missing if the test could not finish the period. */
  measured?: { readonly seconds: number; readonly idleShare: number; readonly fallbacks: number };
}

const EXAMPLES = 3;

export function formatPeriods(findings: readonly Findings<MeasuredPeriod>[]): string {
  const header = [
    'period',
    'seconds',
    'requests',
    'failed',
    'most per key (bound)',
    'most per address (bound)',
    'denied within limits',
    'of these, on one connection',
    'fallback decisions',
    'idle CPU',
  ];
  const rows = findings.map(({ period, allowed, denied, failed, deniedWithinLimit, most }) => {
    const { measured } = period;
    const formatMost = (by: CountedBy): string => `${most[by]} (${boundOf(period, by)})`;
    return [
      period.name,
      measured?.seconds.toFixed(0) ?? '–',
      `${allowed + denied + failed.length}`,
      `${failed.length}`,
      formatMost('key'),
      formatMost('address'),
      `${deniedWithinLimit.length}`,
      `${deniedWithinLimit.filter(({ key }) => key === ONE_CONNECTION_KEY).length}`,
      `${measured?.fallbacks ?? '–'}`,
      measured ? `${Math.round(100 * measured.idleShare)}%` : '–',
    ];
  });
  return table(header, rows);
}

/** Lists the first requests of each period that failed, or were denied within their limits. */
export function formatExamples(findings: readonly Findings[]): string {
  const lines = findings.flatMap(({ period, failed, deniedWithinLimit }) => {
    const examples = [...failed.slice(0, EXAMPLES), ...deniedWithinLimit.slice(0, EXAMPLES)];
    return examples.map(({ sentAt, key, result }) => {
      return `- ${period.name}: ${key} got "${result}" at ${new Date(sentAt).toISOString()}`;
    });
  });
  return lines.join('\n');
}

export function formatMemory(pods: readonly PodMemory[]): string {
  const header = [
    'pod',
    'workers',
    'memory limit',
    'seconds',
    'MiB at its start',
    'after 2 minutes',
    'before the calm stretch',
    'at its end',
    'peak',
  ];
  const toMebibytes = (bytes?: number): string => (bytes ? (bytes / 2 ** 20).toFixed(0) : '–');
  const rows = pods.map((pod) => [
    pod.pod,
    `${pod.workers}`,
    `${pod.limit}`,
    pod.lifetimeSeconds.toFixed(0),
    ...[pod.atStart, pod.whenWarm, pod.atCalmStart, pod.atEnd, pod.peak].map(toMebibytes),
  ]);
  return table(header, rows);
}

export function formatChecks(checks: readonly Check[]): string {
  const rows = checks.map(({ figure, observed, guarantee, holds }) => {
    return [figure, observed, guarantee, holds ? 'ok' : 'BROKEN'];
  });
  return table(['figure', 'observed', 'guarantee', 'verdict'], rows);
}
