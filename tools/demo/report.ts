/** Formats what the demo prints, apart from the story. Tables fit into 80 columns. */

import { installHint } from '../../test/support/servers.ts';
import { GREEDY_CLIENT, LOGIN_BOT } from './clients.ts';
import type { Grafana } from './grafana.ts';
import { QUOTA } from './shop.ts';
import type { Stack } from './stack.ts';
import type { LimitResult, Reply, Round } from './traffic.ts';

const NAME_WIDTH = 12;
const COLUMN_WIDTHS = [10, 16, 29];

/**
 * Returns one line for each server: its address, or why it is left out. If Redis is missing, the
 * command that installs it follows.
 */
export function addressLines(stack: Stack, grafana: Grafana | undefined): string[] {
  const { instances, applicationUrl, redis, etcdUrl, prometheus } = stack;
  const line = (name: string, text: string): string => `${name.padEnd(NAME_WIDTH)}${text}`;
  const withoutGrafana = 'left out: import helm/sluice/dashboards/*.json into yours';
  const grafanaText = grafana === undefined ? withoutGrafana : `${grafana.url}/dashboards`;

  return [
    ...instances.map(({ url, adminUrl }, i) => {
      return line(`instance ${i + 1}`, `${url}   dashboard ${adminUrl}`);
    }),
    line('shop', applicationUrl),
    line('Redis', redis?.url ?? 'not installed (redis-server): search shares by random-leaders'),
    line('etcd', etcdUrl ?? 'not installed (etcd, etcdctl): checkout shares by random-leaders'),
    line('Prometheus', prometheus?.url ?? 'not installed (prometheus): left out, and Grafana too'),
    ...(prometheus === undefined ? [] : [line('Grafana', grafanaText)]),
    ...(redis === undefined ? ['', installHint(['redis-server'])] : []),
  ];
}

/** Returns what the instances have allowed in a round, and how the clients have fared. */
export function roundLines(round: Round): string[] {
  const { limits, greedyReplies, loginReplies, shopperReplies } = round;
  const served = `Shoppers: ${share(shopperReplies, 'allowed')} requests served.`;
  const failures = failureLines([...shopperReplies, ...greedyReplies, ...loginReplies]);
  if (greedyReplies.length === 0) return [served, ...failures];

  const isBlocked = greedyReplies.some(({ outcome }) => outcome === 'blocked');
  const fate = isBlocked ? 'blocked' : 'throttled';
  const headings = ['limit', 'sharing', `allowed for ${GREEDY_CLIENT}`, 'decision: median (p99)'];
  return [
    ...(limits.length === 0 ? [] : [tableRow(headings), ...limits.map(limitRow)]),
    `${served} ${GREEDY_CLIENT}: ${share(greedyReplies, fate)} ${fate}.`,
    loginLine(loginReplies),
    ...failures,
  ];
}

function limitRow({ limit, allowed, latency }: LimitResult): string {
  return tableRow([
    limit.name,
    limit.sharing,
    allowed === undefined ? 'machine too busy to measure' : sumOf(allowed),
    latency === undefined ? '-' : `${duration(latency.median)} (${duration(latency.p99)})`,
  ]);
}

function sumOf(allowed: readonly number[]): string {
  const total = allowed.reduce((sum, count) => sum + count, 0);
  return `${allowed.join(' + ')} = ${total} of ${QUOTA}`;
}

function loginLine(replies: readonly Reply[]): string {
  const fates = (['allowed', 'throttled', 'banned', 'blocked'] as const)
    .filter((outcome) => countOf(replies, outcome) > 0)
    .map((outcome) => `${countOf(replies, outcome)} ${outcome}`);
  return `Logins of ${LOGIN_BOT.address}: ${fates.join(', ') || 'all failed'}.`;
}

function failureLines(replies: readonly Reply[]): string[] {
  const failures = replies.filter(({ outcome }) => outcome === 'failed');
  const [first] = failures;
  return first === undefined ? [] : [`${failures.length} requests failed: ${first.cause}`];
}

function tableRow(cells: readonly string[]): string {
  return cells.map((cell, column) => cell.padEnd(COLUMN_WIDTHS[column] ?? cell.length)).join('');
}

function share(replies: readonly Reply[], wanted: Reply['outcome']): string {
  return `${countOf(replies, wanted)} of ${replies.length}`;
}

function countOf(replies: readonly Reply[], wanted: Reply['outcome']): number {
  return replies.filter(({ outcome }) => outcome === wanted).length;
}

function duration(ms: number): string {
  return `${ms.toFixed(ms < 1 ? 2 : 1)} ms`;
}
