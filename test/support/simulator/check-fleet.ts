/**
 * Checks the histories of draw-fleet.ts against "Leaders" in docs/concepts/sharing.md: leaders
 * together allow the quota once, `onFailure: local` adds one share for each instance that reaches
 * no leader, and afterwards each partition has one leader, which knows all counts.
 */
import assert from 'node:assert/strict';
import { PARTITIONS } from '../../../src/extensions/peers/leaders/wire/messages.ts';
import { isAllowed, isUnanswered } from './check-quota.ts';
import { HEALING_MS } from './draw-fleet.ts';
import type { Disturbance, History } from './history.ts';
import { peerAddressOf } from './peer-network.ts';
import type { PlayedHistory, PlayedRequest } from './play-history.ts';

/** A disturbance that lasts for some time. */
type Failure = Extract<Disturbance, { readonly ms: number }>;

/** What the checks of all clients depend on. Times are in milliseconds. */
interface Setting {
  readonly instances: number;
  readonly quota: number;
  readonly failures: readonly Failure[];
  /** From this time on, leaders decide all requests, and know all counts. */
  readonly calmAt: number;
  /** The earliest time at which instances may forget peers that still run. It may be infinite. */
  readonly forgetsAt: number;
}

/** A fleet that starts or grows sends at most this many claims for each of its instances. */
const CLAIMS_PER_INSTANCE = 100;
/** An instance that has failed, or that some peers cannot reach, is replaced in this time. */
const REPLACEMENT_MS = 15_000;
/** The published 100 ms until a leader copies a charge, and the time in the network. */
const UNCOPIED_MS = 105;
/** The published time for which a leader that is cut off still decides. */
const CONFIRMED_MS = 400;
/** Without a failure, `onFailure` may decide for this long after instances have started. */
const STARTING_MS = 3_000;
const NEVER = Number.POSITIVE_INFINITY;

/** Returns the violated guarantees, one sentence for each. */
export function checkFleet(history: History, played: PlayedHistory): readonly string[] {
  const setting = settingOf(history, played);
  const violations = [
    ...played.problems,
    ...violationsOfLeadership(history, played, setting),
    ...needlessFallbacks(played.requests, setting),
  ];

  for (const [client, requests] of Map.groupBy(played.requests, (request) => request.client)) {
    const found = [
      excessOfLeaders(requests, setting),
      excessOfShares(requests, setting),
      wrongCountAfterwards(requests, setting),
    ];
    for (const violation of found) {
      if (violation !== undefined) violations.push(`quota of client ${client}: ${violation}`);
    }
  }
  return violations;
}

function settingOf({ instances, events }: History, { configs }: PlayedHistory): Setting {
  const config = configs[0]?.config;
  const quota = config?.limits.get('a')?.rates[0]?.count;
  assert(quota !== undefined && config?.peers !== undefined, 'the history has peers and a limit');
  const { forgetAfterMs } = config.peers;

  const failures = events.flatMap((event) => {
    return event.do !== 'request' && 'ms' in event ? [event] : [];
  });
  const startedAt = events.findLast((event) => event.do === 'grow')?.at ?? 0;
  const healedAt = failures.map(({ at, ms }) => at + ms + HEALING_MS);
  const forgotten = failures.filter(({ ms }) => ms > forgetAfterMs);
  return {
    instances,
    quota,
    failures,
    calmAt: Math.max(startedAt + STARTING_MS, ...healedAt),
    forgetsAt: Math.min(NEVER, ...forgotten.map(({ at }) => at + forgetAfterMs)),
  };
}

/** Finds storms of claims, and partitions that end with several leaders or none. */
function* violationsOfLeadership(
  { events }: History,
  { network, reports }: PlayedHistory,
  { instances, failures, calmAt }: Setting,
): Generator<string> {
  assert(network !== undefined, 'the history has peers');
  if (failures.length === 0 && network.claims > CLAIMS_PER_INSTANCE * instances) {
    yield `${instances} instances have sent ${network.claims} claims`;
  }

  // A shortened history may end before its failure has healed.
  if (!events.some(({ at }) => at >= calmAt)) return;

  let led = 0;
  const views = new Set<string>();
  for (const { self, leaders } of reports) {
    led += leaders.find(({ address }) => address === self.address)?.partitions ?? 0;
    views.add(leaders.map(({ address, partitions }) => `${address} ${partitions}`).join());
  }
  if (led !== PARTITIONS) yield `at the end, instances lead ${led} of ${PARTITIONS} partitions`;
  if (views.size > 1) yield 'at the end, instances disagree on the leaders';
}

/** Finds the first request that `onFailure` has decided although a leader should have. */
function* needlessFallbacks(
  requests: readonly PlayedRequest[],
  { failures, calmAt }: Setting,
): Generator<string> {
  const fallbacks = requests.filter(isFallback);
  const late = fallbacks.find(({ sentAt }) => sentAt >= calmAt);
  if (late !== undefined) yield `onFailure still decides at ${late.sentAt}`;

  // If only one instance is affected, the others have a leader or a copy of each partition.
  const [failure] = failures;
  const affected = failure && onlyInstanceOf(failure);
  if (failure === undefined || affected === undefined) return;

  const from = failure.at + REPLACEMENT_MS;
  const to = failure.at + failure.ms;
  const stuck = fallbacks.find(
    ({ sentAt, instance }) => sentAt >= from && sentAt < to && instance.on !== affected,
  );
  if (stuck !== undefined) {
    yield `instance ${affected} is not replaced (${failure.do}): onFailure decides at ${stuck.sentAt}`;
  }
}

/** Returns the instance that a failure separates from others, unless there are several. */
function onlyInstanceOf(failure: Failure): number | undefined {
  if (failure.do === 'machine fails') return failure.on;
  if (failure.do === 'isolate' && failure.all.length === 1) return failure.all[0];
  if (failure.do !== 'one-way partition') return undefined;

  const { from, to } = failure;
  if (from.length > 1) return to.length === 1 ? to[0] : undefined;
  if (to.length > 1) return from[0];

  // Of the two ends of a single link, the instance with the higher address stops leading.
  const ends = [...from, ...to];
  const hostOf = (on: number): string => peerAddressOf(on).host;
  return ends.find((on) => ends.every((other) => hostOf(on) >= hostOf(other)));
}

/** All leaders together allow the quota once, until they have forgotten each other. */
function excessOfLeaders(requests: readonly PlayedRequest[], setting: Setting): string | undefined {
  const { quota, forgetsAt } = setting;
  const allowed = requests.filter(
    (request) => isAllowed(request) && !isFallback(request) && !mayBeLost(request, setting),
  );
  const counted = allowed.filter(({ sentAt }) => sentAt < forgetsAt || !losesCopies(setting));
  if (counted.length > quota) return `leaders have allowed ${counted.length} of ${quota} units`;
  if (allowed.length > 2 * quota) return `${allowed.length} units are more than two quotas`;
  return undefined;
}

/**
 * Each instance allows at most its share without a leader, until it has forgotten its peers.
 *
 * An instance that is at neither end of a broken link still reaches the leader, which may stop and
 * resume deciding several times. Each time, the instance delivers its units, and later gets a share
 * of what is left. Its share therefore bounds only the units that it allows above the quota.
 */
function excessOfShares(
  requests: readonly PlayedRequest[],
  { instances, quota, failures, forgetsAt }: Setting,
): string | undefined {
  const share = Math.ceil(quota / instances);
  const alone = requests.filter(isAllowed).filter((request, usedUnits) => {
    if (!isFallback(request) || request.sentAt >= forgetsAt) return false;
    return usedUnits >= quota || !isOutsideBrokenLinks(request.instance.on, failures);
  });
  for (const [{ name }, { length }] of Map.groupBy(alone, ({ instance }) => instance)) {
    if (length > share) return `${name} has allowed ${length} units alone, its share is ${share}`;
  }
  return undefined;
}

/** Returns whether the only failures are broken links between other instances. */
function isOutsideBrokenLinks(on: number, failures: readonly Failure[]): boolean {
  const isLinkOfOthers = (failure: Failure): boolean =>
    failure.do === 'one-way partition' && ![...failure.from, ...failure.to].includes(on);
  return failures.length > 0 && failures.every(isLinkOfOthers);
}

/** After the failure, a client gets the rest of its quota, and no more. */
function wrongCountAfterwards(
  requests: readonly PlayedRequest[],
  setting: Setting,
): string | undefined {
  const { quota, calmAt } = setting;
  for (const [index, request] of requests.entries()) {
    if (request.sentAt < calmAt || isFallback(request)) continue;

    const earlier = requests.slice(0, index);
    const least = keptOf(earlier, setting);
    const most = earlier.filter((each) => isAllowed(each) || isUnanswered(each)).length;
    if (isAllowed(request) && least >= quota) return `allowed after ${least} of ${quota} units`;
    if (!isAllowed(request) && most < quota) return `false denial after ${most} of ${quota} units`;
  }
  return undefined;
}

/** Returns how many of the requests of a client its counter must have after the failure. */
function keptOf(requests: readonly PlayedRequest[], setting: Setting): number {
  const { calmAt, forgetsAt } = setting;
  // After a timeout, an instance assumes that the leader has charged the request.
  const charged = requests.filter(
    (request) => isAllowed(request) && !isUnanswered(request) && !mayBeLost(request, setting),
  );
  if (forgetsAt === NEVER || !losesCopies(setting)) return charged.length;

  // A partition may have started empty again. The higher count then applies, not the sum.
  const byLeaders = charged.filter((request) => !isFallback(request));
  const countBetween = (from: number, to: number): number =>
    byLeaders.filter(({ sentAt }) => from <= sentAt && sentAt < to).length;
  const higher = Math.max(countBetween(0, forgetsAt), countBetween(forgetsAt, calmAt));
  return higher + countBetween(calmAt, NEVER);
}

/** Whether a failure may separate both the leader and the copy of a partition from the others. */
function losesCopies({ failures }: Setting): boolean {
  return failures.some((failure) => failure.do === 'isolate' && failure.all.length > 1);
}

/** Whether the leader may have become unreachable for the copy about when it charged a request. */
function mayBeLost({ sentAt, decidedAt }: PlayedRequest, { failures }: Setting): boolean {
  return failures.some(
    ({ at, do: kind }) =>
      kind !== 'slow' && sentAt <= at + CONFIRMED_MS && decidedAt > at - UNCOPIED_MS,
  );
}

function isFallback({ fallbacks }: PlayedRequest): boolean {
  return fallbacks.size > 0;
}
