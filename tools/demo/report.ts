/** Formats what the demo prints, apart from the story. Tables fit into 80 columns. */

import { GREEDY_CLIENT, LOGIN_BOT, SECOND_CLIENT } from './clients.ts';
import type { Grafana } from './grafana.ts';
import type { DemoRedis } from './redis.ts';
import { QUOTA } from './shop.ts';
import type { Stack } from './stack.ts';
import type { LimitResult, Reply, Round } from './traffic.ts';

const NAME_WIDTH = 12;
const COLUMN_WIDTHS = [10, 16, 29];

/**
 * Returns the addresses of each server, or why it is left out. If Redis is left out, the
 * details follow, such as the command that installs it.
 */
export function addressLines(stack: Stack, grafana: Grafana | undefined): string[] {
  const { instances, peerAddresses, applicationUrl, redis, etcdUrl, prometheus } = stack;
  const line = (name: string, text: string): string => `${name.padEnd(NAME_WIDTH)}${text}`;
  const withoutGrafana = 'left out: import helm/sluice/dashboards/*.json into yours';
  const grafanaText = grafana === undefined ? withoutGrafana : `${grafana.url}/dashboards`;

  return [
    ...instances.flatMap(({ url, adminUrl }, i) => [
      line(`instance ${i + 1}`, `${url}   dashboard ${adminUrl}`),
      line('', `The dashboard names it by its peer address, ${peerAddresses[i]}.`),
    ]),
    line('shop', applicationUrl),
    line('Redis', redisText(redis)),
    line('etcd', etcdUrl ?? 'not installed (etcd, etcdctl): checkout shares by random-leaders'),
    line('Prometheus', prometheus?.url ?? 'not installed (prometheus): left out, and Grafana too'),
    ...(prometheus === undefined ? [] : [line('Grafana', grafanaText)]),
    ...(redis.kind === 'none' ? ['', redis.detail] : []),
  ];
}

function redisText(redis: DemoRedis): string {
  if (redis.kind === 'none') return `${redis.summary}: search shares by random-leaders`;
  return `${redis.cluster.nodes[0]?.url}  a Cluster: 3 primaries, each with a replica`;
}

/** Returns what the instances have allowed in a round, and how the clients have fared. */
export function roundLines(round: Round): string[] {
  const { limits, otherShard, greedyReplies, loginReplies, shopperReplies } = round;
  const served = `Shoppers: ${share(shopperReplies, 'allowed')} requests served.`;
  const botReplies = [...greedyReplies, ...(otherShard?.replies ?? []), ...loginReplies];
  const failures = failureLines([...shopperReplies, ...botReplies]);
  if (greedyReplies.length === 0) return [served, ...failures];

  const isBlocked = greedyReplies.some(({ outcome }) => outcome === 'blocked');
  const fate = isBlocked ? 'blocked' : 'throttled';
  const headings = ['limit', 'sharing', `allowed for ${GREEDY_CLIENT}`, 'decision: median (p99)'];
  return [
    ...(limits.length === 0 ? [] : [tableRow(headings), ...limits.map(limitRow)]),
    ...(otherShard === undefined ? [] : [otherShardLine(otherShard.result)]),
    `${served} ${GREEDY_CLIENT}: ${share(greedyReplies, fate)} ${fate}.`,
    loginLine(loginReplies),
    ...failures,
  ];
}

function limitRow({ limit, allowed, latency }: LimitResult): string {
  return tableRow([
    limit.name,
    limit.sharing,
    sumOf(allowed),
    latency === undefined ? '-' : `${duration(latency.median)} (${duration(latency.p99)})`,
  ]);
}

function otherShardLine({ limit, allowed }: LimitResult): string {
  return `${SECOND_CLIENT} on ${limit.name}, in another shard: ${sumOf(allowed)}.`;
}

function sumOf(allowed: LimitResult['allowed']): string {
  if (allowed === undefined) return 'machine too busy to measure';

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
