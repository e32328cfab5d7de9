/** Puts each figure of a soak test next to the guarantee that it must meet. */
import { sum } from '../../../src/admin/quantiles.ts';
import type { CountedBy, Findings, Period } from './findings.ts';
import { boundOf } from './findings.ts';
import type { Metrics, Outcomes, TimeSpan } from './metrics.ts';
import { ONE_CONNECTION_KEY } from './traffic.ts';

export interface Check {
  readonly figure: string;
  readonly observed: string;
  readonly guarantee: string;
  readonly holds: boolean;
}

/** The sender needs a moment to start, so it can send slightly less than planned. */
const MIN_SENT_PART = 0.98;
/** A client within its limits may be denied for this long after a fallback decision. */
const GRACE_MS = 5000;

function sumOutcomes(findings: readonly Findings[]): Outcomes {
  return {
    allowed: sum(findings.map(({ allowed }) => allowed)),
    denied: sum(findings.map(({ denied }) => denied)),
  };
}

/** Compares the window that came closest to its bound, or exceeded it the most. */
function checkMost(
  findings: readonly Findings[],
  by: CountedBy,
  when: string,
  rule: string,
): Check[] {
  const excessOf = ({ period, most }: Findings): number => most[by] - boundOf(period, by);
  const [worst] = findings.toSorted((a, b) => excessOf(b) - excessOf(a));
  if (worst === undefined) return [];

  return [
    {
      figure: `most that one ${by} got in a window, ${when}`,
      observed: `${worst.most[by]} (${worst.period.name})`,
      guarantee: `at most ${boundOf(worst.period, by)}: ${rule}`,
      holds: excessOf(worst) <= 0,
    },
  ];
}

/** Returns the checks that need only the clients' log, which should have `planned` requests. */
export function checkClients(findings: readonly Findings[], planned: number): Check[] {
  const outages = findings.filter(({ period }) => period.hasOutage);
  const others = findings.filter(({ period }) => !period.hasOutage);
  const failed = sum(findings.map((each) => each.failed.length));
  const { allowed, denied } = sumOutcomes(findings);
  const countDenials = (some: readonly Findings[]): number => {
    return sum(some.map(({ deniedWithinLimit }) => deniedWithinLimit.length));
  };
  const deniedOnOneConnection = outages
    .flatMap(({ deniedWithinLimit }) => deniedWithinLimit)
    .filter(({ key }) => key === ONE_CONNECTION_KEY).length;
  const sent = allowed + denied + failed;

  return [
    {
      figure: 'requests sent',
      observed: `${sent}`,
      guarantee: `about ${Math.round(planned)}, or the run proves nothing`,
      holds: sent > MIN_SENT_PART * planned,
    },
    {
      figure: 'failed requests',
      observed: `${failed} of ${sent}`,
      guarantee: 'none: pods shut down gracefully, and keep serving if Redis fails',
      holds: failed === 0,
    },
    ...checkMost(others, 'key', 'without an outage', 'the limit'),
    ...checkMost(others, 'address', 'without an outage', 'the limit'),
    ...checkMost(outages, 'key', 'with an outage', 'twice the limit'),
    ...checkMost(outages, 'address', 'with an outage', 'twice the limit'),
    {
      figure: 'denials within the limits, without an outage',
      observed: `${countDenials(others)}`,
      guarantee: 'none, up to 97% of a limit',
      holds: countDenials(others) === 0,
    },
    {
      figure: 'denials within the limits, with an outage',
      observed: `${countDenials(outages)}`,
      guarantee: 'a few, for a client near its limit that uses several instances',
      holds: true,
    },
    {
      figure: 'denials of the client on one connection, with an outage',
      observed: `${deniedOnOneConnection}`,
      guarantee: 'none: a substitute on another primary counts its requests',
      holds: deniedOnOneConnection === 0,
    },
  ];
}

/**
 * Checks that the denials of an outage end with its fallback decisions. A denial is compared with
 * the fallbacks around it, so that a later timeout does not excuse it. The grace period also
 * applies before each span, because the offset between the clocks is only an estimate.
 */
export function checkRecovery(
  findings: readonly Findings<Period & { readonly clockAheadMs: number }>[],
  fallbacks: readonly TimeSpan[],
): Check {
  const outages = findings.filter(({ period }) => period.hasOutage);
  const late = outages.flatMap(({ period, deniedWithinLimit }) =>
    deniedWithinLimit.filter(({ sentAt, receivedAt }) => {
      const earliest = sentAt - period.clockAheadMs - GRACE_MS;
      const latest = receivedAt - period.clockAheadMs + GRACE_MS;
      return !fallbacks.some(({ from, to }) => to >= earliest && from <= latest);
    }),
  );

  const last = late.at(-1);
  const example = last ? ` (last: ${last.key} at ${new Date(last.sentAt).toISOString()})` : '';
  return {
    figure: 'denials within the limits, after an outage',
    observed: `${late.length}${example}`,
    guarantee: `none more than ${GRACE_MS / 1000} seconds after the last fallback decision`,
    holds: late.length === 0,
  };
}

/** Checks that Prometheus has counted no more than the clients, and at most `mayMiss` less. */
export function checkCounts(
  when: string,
  counted: Outcomes,
  findings: readonly Findings[],
  mayMiss: number,
): Check {
  const seen = sumOutcomes(findings);
  const missing = [seen.allowed - counted.allowed, seen.denied - counted.denied];
  // Sluice may have counted a request whose response did not arrive.
  const failed = sum(findings.map((each) => each.failed.length));
  return {
    figure: `requests in Prometheus, ${when}`,
    observed: `${counted.allowed} of ${seen.allowed} allowed, ${counted.denied} of ${seen.denied} denied`,
    guarantee:
      mayMiss === 0
        ? 'the same as the clients saw'
        : `at most ${mayMiss} fewer: a pod that ends loses its last scrape interval`,
    holds: missing.every((count) => count >= -failed) && sum(missing) <= mayMiss,
  };
}

export function checkPods({ crashes, firedAlerts, pendingAlerts }: Metrics): Check[] {
  const list = (names: readonly string[]): string => names.join(', ') || 'none';
  return [
    {
      figure: 'restarts, crashed workers and internal errors',
      observed: `${crashes}`,
      guarantee: "none, within the chart's memory limit",
      holds: crashes === 0,
    },
    {
      figure: 'alerts that fired',
      observed: `${list(firedAlerts)} (pending: ${list(pendingAlerts)})`,
      guarantee: 'none: a rollout or a short failover needs no operator',
      holds: firedAlerts.length === 0,
    },
  ];
}
