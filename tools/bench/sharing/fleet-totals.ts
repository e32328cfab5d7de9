/** Reads what a fleet and its store have counted since they started. */
import assert from 'node:assert/strict';
import type { SharingName } from '../../../src/base/vocabulary/sharings.ts';
import type { PeerInstance } from '../../../test/support/instances/peer-fleet.ts';
import { callAdmin } from '../../../test/support/instances/peer-fleet.ts';
import type { Redis } from '../../../test/support/servers/redis.ts';

/** Sums over all instances. Messages and bytes are those of the strategy, without membership. */
export interface FleetTotals {
  /** With Redis, these are the calls of scripts and their replies. */
  readonly messages: number;
  readonly bytes: number;
  readonly fallbacks: number;
  /** The number of decisions that took at most this many seconds, in ascending order. */
  readonly decisionsWithin: ReadonlyMap<number, number>;
}

/** Scrapes each instance and each node of Redis once. */
export async function readTotals(
  sharing: SharingName,
  instances: readonly PeerInstance[],
  redisNodes: readonly Redis[],
): Promise<FleetTotals> {
  const scrapes = instances.map(async (each) => (await callAdmin(each, 'GET', '/metrics')).text());
  const [infos, pages] = await Promise.all([
    Promise.all(redisNodes.map((node) => node.cli('INFO', 'stats', 'commandstats'))),
    Promise.all(scrapes),
  ]);
  const metrics = pages.join('\n');

  const decisionsWithin = new Map<number, number>();
  const bucket = `^sluice_decision_duration_seconds_bucket{le="([^"+]+)",sharing="${sharing}"} (.+)`;
  for (const [, bound, count] of metrics.matchAll(new RegExp(bucket, 'gm'))) {
    decisionsWithin.set(Number(bound), (decisionsWithin.get(Number(bound)) ?? 0) + Number(count));
  }
  assert(decisionsWithin.size > 0, `the metrics have no latency of ${sharing}`);
  const fallbacks = sumOf(metrics, '^sluice_fallback_decisions_total{.*} ');

  if (infos.length > 0) {
    const info = infos.join('\n');
    const messages = 2 * sumOf(info, '^cmdstat_eval(?:sha)?:calls=');
    const bytes = sumOf(info, '^total_net_(?:in|out)put_bytes:');
    return { messages, bytes, fallbacks, decisionsWithin };
  }
  const sent = `{sharing="${sharing}",direction="sent"} `;
  const messages = sumOf(metrics, `^sluice_peer_messages_total${sent}`);
  const bytes = sumOf(metrics, `^sluice_peer_bytes_total${sent}`);
  return { messages, bytes, fallbacks, decisionsWithin };
}

/** Adds up the numbers that follow the matches of a regular expression. */
function sumOf(text: string, pattern: string): number {
  const matches = text.matchAll(new RegExp(`${pattern}(\\d+)`, 'gm'));
  return matches.reduce((sum, [, value]) => sum + Number(value), 0);
}
