/**
 * The largest recommended fleet for each sharing strategy. The log and `sluice check` warn about a
 * larger fleet. docs/guides/size-a-fleet.md has the evidence, and a test compares that page with
 * this file.
 */
import type { SharingName } from './sharings.ts';

/** How far a sharing strategy scales. */
interface FleetSize {
  /** The largest number of instances that causes no warning. */
  readonly maxInstances: number;
  /** What to do with more instances, as an instruction. */
  readonly nextStep: string;
}

/** The sizes by strategy. `local` has no entry, because its instances share nothing. */
export const FLEET_SIZES: Readonly<Partial<Record<SharingName, FleetSize>>> = {
  redis: {
    maxInstances: 10_000,
    nextStep: 'run only a few instances, and have your other hosts query them through forward auth',
  },
  mesh: { maxInstances: 32, nextStep: 'use sharing: gossip, random-leaders or redis' },
  gossip: { maxInstances: 256, nextStep: 'use sharing: redis' },
  leader: { maxInstances: 128, nextStep: 'use sharing: redis' },
  'random-leaders': { maxInstances: 128, nextStep: 'use sharing: redis' },
};

/** A warning that a fleet is too large for a sharing strategy. */
export interface OutgrownWarning {
  readonly message: string;
  /** The next step, and the page that explains it. */
  readonly hint: string;
}

/** Returns a warning if the fleet is too large for the strategy, and `undefined` otherwise. */
export function warningIfOutgrown(
  sharing: SharingName,
  instances: number,
): OutgrownWarning | undefined {
  const size = FLEET_SIZES[sharing];
  if (size === undefined || instances <= size.maxInstances) return undefined;

  return {
    message: `the fleet has outgrown sharing: ${sharing}`,
    hint:
      `${sharing} is recommended for up to ${size.maxInstances} instances; ` +
      `${size.nextStep}; see docs/guides/size-a-fleet.md#maximum-fleet-size`,
  };
}
