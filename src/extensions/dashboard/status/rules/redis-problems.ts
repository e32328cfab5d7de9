/** Reports that Redis or some of its shards are unreachable, slow, full or refuse to count. */
import { listed, secondsText } from '../../presentation/format.js';
import {
  failureAdjective,
  shardsTitle,
  substitutesText,
  unreachableNodes,
} from '../../presentation/redis-text.js';
import type { SnapshotData } from '../../snapshot/snapshot-schema.ts';
import type { Problem } from '../verdict-schema.ts';
import { effectLines, fallbackProblems } from './fallback-problems.ts';
import { bad, warn } from './problem.ts';

type Store = NonNullable<SnapshotData['store']>;
type Node = Store['nodes'][number];
type Limits = SnapshotData['limits'];
type Decisions = SnapshotData['decisions'];

/** The first line names this many different causes. The table has all of them. */
const MAX_CAUSES = 3;

/** What each value of `onFailure` means for clients while Redis is unreachable. */
const WITHOUT_REDIS = {
  local: 'each instance allows its share of the remaining quota',
  allow: 'all requests are allowed',
  deny: 'all requests get a 503',
};

/** The effects of `onFailure` while other shards work, and can hold substitute counters. */
const WITH_OTHER_SHARDS = {
  ...WITHOUT_REDIS,
  local: 'a substitute counter on another shard decides, or else each instance allows its share',
};

/**
 * Whether Redis is unreachable, so that its reports about the fleet are outdated. The circuit
 * breaker alone would show this too late, because it opens only after several checks have failed.
 */
export function isRedisDown(store: Store): boolean {
  const { circuit, nodes } = store;
  const hasNoWorkingNode = nodes.length > 0 && unreachableNodes(store).length === nodes.length;
  return circuit !== 'closed' || hasNoWorkingNode;
}

/** Returns a line for each cause, with the addresses of its nodes. */
function causeLines(unreachable: readonly Node[]): string[] {
  const byCause = new Map<string | undefined, string[]>();
  for (const { node, cause } of unreachable) {
    byCause.set(cause, [...(byCause.get(cause) ?? []), node]);
  }

  return [...byCause].slice(0, MAX_CAUSES).map(([cause, nodes]) => `${listed(nodes)}: ${cause}`);
}

export function storeProblems(store: Store, limits: Limits, decisions: Decisions): Problem[] {
  const isAnyDown = store.circuit !== 'closed' || unreachableNodes(store).length > 0;
  if (isAnyDown) return [outageProblem(store, limits, decisions)];

  const { limitsInFallback = [] } = decisions;
  const inFallback = limitsInFallback.filter(({ sharing }) => sharing === 'redis');
  const nextStep = 'See the log, and check the load of Redis and the network to it';
  return [...fallbackProblems(inFallback, nextStep), ...errorProblems(store, decisions)];
}

function errorProblems(store: Store, decisions: Decisions): Problem[] {
  if (store.errorsPerSecond === 0) return [];

  const title = 'Calls to Redis failed in the last minute';
  const effect =
    decisions.fallbackPerSecond > 0
      ? 'Some requests were decided by the onFailure setting of their limits'
      : 'Usage and changes to customers may be delayed; if this persists, see the log';
  return [warn(title, effect, substitutesLine(store, decisions))];
}

function outageProblem(store: Store, limits: Limits, decisions: Decisions): Problem {
  const { instances, nodes } = store;
  const enforced = limits.filter(({ sharing, mode }) => sharing === 'redis' && mode === 'enforce');
  const unreachable = unreachableNodes(store);
  const hasOtherShards = unreachable.length > 0 && nodes.some(isWorking);
  const meanings = hasOtherShards ? WITH_OTHER_SHARDS : WITHOUT_REDIS;
  const effects = effectLines(enforced, meanings);

  const adjective = failureAdjective(unreachable);
  const title = shardsTitle(store, unreachable, adjective);
  // Reconnecting does not end a refusal, and the line with its cause already names the fix.
  const needsConnection = adjective === 'unreachable';
  const causes = causeLines(unreachable);
  if (unreachable.length > 0 && unreachable.length < nodes.length) {
    return bad(
      title,
      ...causes,
      scopeLine(store),
      missingCustomersLine(store),
      ...effects,
      substitutesLine(store, decisions),
      recordsLine(store),
      needsConnection ? 'Check the unreachable nodes. Sluice reconnects by itself' : undefined,
    );
  }

  const lastKnown = instances > 1 ? `Last known: ${instances} instances` : undefined;
  const check = causes.length > 0 ? 'Check Redis' : 'Check Redis, and see the log for the cause';
  const nextStep = needsConnection ? `${check}. Sluice reconnects by itself` : undefined;
  return bad(title, ...causes, missingCustomersLine(store), ...effects, lastKnown, nextStep);
}

function isWorking({ state }: Node): boolean {
  return state === 'up' || state === 'recovering';
}

function substitutesLine(store: Store, decisions: Decisions): string | undefined {
  const text = substitutesText(store, decisions);
  return text && `Decisions in the last minute: ${text}`;
}

/** Describes which keys are affected if only some shards are unreachable. */
function scopeLine(store: Store): string {
  const shards = unreachableNodes(store).length === 1 ? 'this shard' : 'these shards';
  if (store.nodes.some(({ state }) => state === 'waiting')) {
    return `The other shards wait for ${shards}, and refuse all keys (CLUSTERDOWN)`;
  }
  if (store.lacksCustomers) return `Counters are affected for keys on ${shards}`;
  return `Limits are affected only for keys on ${shards}`;
}

function missingCustomersLine({ lacksCustomers }: Store): string | undefined {
  if (!lacksCustomers) return undefined;
  return (
    'This instance has not loaded the customers yet, so all registered customers get the ' +
    'default rate here, or a 503 on routes with requireCustomer'
  );
}

/** Describes what else fails if the shard that stores customers and blocks is unreachable. */
function recordsLine(store: Store): string | undefined {
  const shard = unreachableNodes(store).find(({ node }) => node === store.recordsNode);
  if (shard === undefined) return undefined;

  const effect =
    shard.causeKind === 'out-of-memory'
      ? 'you cannot add customers or blocks'
      : 'you cannot change customers or blocks, and new instances may give customers the default ' +
        'rate or not become ready';
  return `${shard.node} stores customers, blocks and usage: ${effect}`;
}

/** Warns about slow shards, too, because the median of all calls hides one slow shard of three. */
export function slowStoreProblems(store: Store): Problem[] {
  const slowNodes = store.nodes.filter(({ slow, cause }) => slow && cause === undefined);
  const isSlowAsWhole = store.slow && unreachableNodes(store).length === 0;
  if (slowNodes.length === 0 && !isSlowAsWhole) return [];

  const slowCalls = slowNodes.length > 0 ? slowNodes : [store];
  const medians = slowCalls.flatMap(({ latency }) => latency?.p50 ?? []);
  const median = secondsText(Math.max(...medians));
  const time = `The median call takes ${median}, and requests wait for it`;
  const addresses = listed(slowNodes.map(({ node }) => node));
  const nextStep = 'Check the network, and the CPU use of Redis and Sluice';
  return [warn(shardsTitle(store, slowNodes, 'slow'), addresses, time, nextStep)];
}

export function evictionProblems({ evictionsPerSecond }: Store): Problem[] {
  if (evictionsPerSecond === 0) return [];

  const fix = 'Raise maxmemory, or give Sluice a Redis of its own with noeviction';
  return [bad('Redis is full and evicts counters', 'Clients can exceed their limits', fix)];
}

/** This is only a warning, because the limits hold if all instances use the same replica. */
export function replicaProblems({ nodes }: Store): Problem[] {
  if (!nodes.some(({ isReplica }) => isReplica)) return [];

  return [
    warn(
      'This instance uses a writable Redis replica',
      'Its counts reach no other server, so clients can exceed their limits',
      'Set redis.url to an address that leads only to the primary, and restart this instance',
    ),
  ];
}
