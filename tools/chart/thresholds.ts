/**
 * The alerts whose threshold the chart's values can change. The schema of the values and the table
 * in the reference come from this list, and a test compares it with the rule file.
 */
import { createFamilies } from '../../src/telemetry/metrics/metric-families.ts';
import type { HistogramFamily } from '../../src/telemetry/metrics/series.ts';

export interface Threshold {
  /** The number in the rule file. The alert fires above it. */
  readonly default: number;
  readonly unit: string;
  /** A threshold must be below this number, or the alert could not fire. */
  readonly below?: number;
}

const share = (value: number, whole: string): Threshold => ({
  default: value,
  unit: `share of ${whole}`,
  below: 1,
});

/** Prometheus never reports a quantile above the largest bound of the histogram's buckets. */
const seconds = (value: number, what: string, histogram: HistogramFamily): Threshold => ({
  default: value,
  unit: `seconds, as the p99 of ${what}`,
  below: Math.max(...histogram.totals().bounds),
});

const { storeRoundtrip, staleness, eventLoopLag } = createFamilies();

/** The thresholds by the names of their alerts. */
export const THRESHOLDS: Readonly<Record<string, Threshold>> = {
  SluiceFallbackDecisions: { default: 0, unit: 'fallback decisions per second' },
  SluiceStoreErrors: share(0.01, 'Redis calls that fail'),
  SluiceBackgroundCallsFailing: { default: 0, unit: 'failed calls per second' },
  SluiceStoreSlow: seconds(0.02, 'Redis calls', storeRoundtrip),
  SluiceUsageLost: { default: 0, unit: 'losses in the last hour' },
  SluicePeersUnreachable: { default: 0, unit: 'unreachable peers' },
  SluicePeerMessagesRejected: { default: 0, unit: 'rejected messages per second' },
  SluiceCountersStale: seconds(2, 'the age of counter updates', staleness),
  SluiceManyDenials: share(0.3, 'requests that a limit denies'),
  SluiceLimitNearExhaustion: share(0.5, 'requests whose client has used over 90% of a limit'),
  SluiceCountersEvicted: { default: 0, unit: 'evicted counters per second' },
  SluiceDataNotSaved: { default: 0, unit: 'failed saves in the last 5 minutes' },
  SluiceRecordsNearLimit: share(0.8, 'their limit that the records use'),
  SluiceReloadFailed: { default: 0, unit: 'failed reloads since the instance started' },
  SluiceConfigurationsDiffer: { default: 1, unit: 'different configurations' },
  // This share does exceed 1, but only after the certificate has expired.
  SluiceCertificateExpiring: share(0.83, 'the certificate lifetime that has passed'),
  SluiceUpstreamErrorsFast: share(0.0144, 'upstream requests that fail'),
  SluiceUpstreamErrorsSlow: share(0.006, 'upstream requests that fail'),
  SluiceUpstreamLatencyHigh: share(0.5, 'upstream requests that clients abandon'),
  SluiceSheddingLoad: { default: 0, unit: 'refused requests and closed connections in 10 minutes' },
  SluiceEventLoopLag: seconds(0.1, 'the delay of timers', eventLoopLag),
};
