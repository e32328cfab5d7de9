/** Compares the decisions on the requests of one client with those of a single, exact limiter. */
import type { WindowedState } from '../../src/algorithms/policy.ts';
import { algorithmOf } from '../../src/algorithms/registry.ts';
import type { TokenBucketPolicy } from '../../src/algorithms/token-bucket.ts';
import type { PlayedRequest } from '../../test/support/simulator/play-history.ts';
import type { LabPolicy } from './logged-traffic.ts';

/** A request to a simulated or a real fleet. Its decision has a response if it was denied. */
export interface DecidedRequest
  extends Pick<PlayedRequest, 'client' | 'units' | 'sentAt' | 'decidedAt'> {
  readonly decision: { readonly response?: unknown } | undefined;
}

interface Reference {
  readonly policy: LabPolicy;
  /** Added to a time of the simulation, it gives the time by which windows are aligned. */
  readonly epoch: number;
  /** Earlier requests only fill the counter. */
  readonly fromMs: number;
}

/** Whether a request was decided, and has passed. */
export function isAllowed({ decision }: DecidedRequest): boolean {
  return decision !== undefined && decision.response === undefined;
}

/**
 * Returns the largest excess as a fraction of the limit, and the number of requests that a single
 * limiter would have allowed in addition.
 */
export function accuracyOf(
  requests: readonly DecidedRequest[],
  reference: Reference,
): { excess: number; missing: number } {
  const { policy, epoch, fromMs } = reference;
  const algorithm = algorithmOf(policy);
  let state: WindowedState | undefined;
  let missing = 0;
  for (const request of requests) {
    const { sentAt, units } = request;
    const decision = algorithm.decide(policy, state, units, epoch + Math.floor(sentAt));
    if (decision.allowed) state = decision.next;
    if (sentAt >= fromMs) missing += Number(decision.allowed) - Number(isAllowed(request));
  }

  const capacity = algorithm.capacity(policy);
  const peak = peakOf(requests.filter(isAllowed), reference);
  return { excess: Math.max(0, peak - capacity) / capacity, missing: Math.max(0, missing) };
}

/**
 * Returns the most units that were in use at once. A store charges a request at some time between
 * its arrival and its decision, so only what was certainly charged together counts.
 */
function peakOf(allowed: readonly DecidedRequest[], { policy, epoch }: Reference): number {
  switch (policy.algorithm) {
    case 'sliding-window':
      return peakOfIntervals(allowed, policy.windowMs);
    case 'fixed-window':
      return peakOfWindows(allowed, (at) => Math.floor((epoch + at) / policy.windowMs));
    case 'token-bucket':
      return peakOfBucket(allowed, policy);
  }
}

function peakOfIntervals(allowed: readonly DecidedRequest[], windowMs: number): number {
  const unexpired = allowed.toSorted((a, b) => a.sentAt - b.sentAt).values();
  let oldest = unexpired.next().value;
  let used = 0;
  let peak = 0;
  for (const { decidedAt, units } of allowed.toSorted((a, b) => a.decidedAt - b.decidedAt)) {
    used += units;
    while (oldest !== undefined && oldest.sentAt <= decidedAt - windowMs) {
      used -= oldest.units;
      oldest = unexpired.next().value;
    }
    peak = Math.max(peak, used);
  }
  return peak;
}

function peakOfWindows(
  allowed: readonly DecidedRequest[],
  windowAt: (at: number) => number,
): number {
  const usedIn = new Map<number, number>();
  let peak = 0;
  for (const { sentAt, decidedAt, units } of allowed) {
    const window = windowAt(sentAt);
    if (window !== windowAt(decidedAt)) continue;

    const used = (usedIn.get(window) ?? 0) + units;
    usedIn.set(window, used);
    peak = Math.max(peak, used);
  }
  return peak;
}

function peakOfBucket(allowed: readonly DecidedRequest[], policy: TokenBucketPolicy): number {
  const msPerUnit = policy.windowMs / policy.limit;
  let fullAt = Number.NEGATIVE_INFINITY;
  let lastDecidedAt = Number.NEGATIVE_INFINITY;
  let peak = 0;
  for (const { sentAt, decidedAt, units } of allowed) {
    // Limiters count in whole milliseconds.
    fullAt = Math.max(fullAt, Math.floor(sentAt)) + units * msPerUnit;
    lastDecidedAt = Math.max(lastDecidedAt, Math.ceil(decidedAt));
    peak = Math.max(peak, Math.floor((fullAt - lastDecidedAt) / msPerUnit));
  }
  return peak;
}
