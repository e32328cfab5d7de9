/** The kinds of histories that each seed stands for, with their checks. */
import { checkBans, drawBans } from './bans-scenario.ts';
import { checkFleet } from './check-fleet.ts';
import { checkHistory } from './check-history.ts';
import { checkQuota } from './check-quota.ts';
import { checkData, drawData } from './data-scenario.ts';
import { drawFleet, drawPartition } from './draw-fleet.ts';
import type { DrawOptions } from './draw-history.ts';
import { drawHistory } from './draw-history.ts';
import { drawQuota } from './draw-quota.ts';
import type { History } from './history.ts';
import type { PlayedHistory } from './play-history.ts';
import { checkRecords, drawPeerRecords, drawRecords } from './records-scenario.ts';
import { checkRefunds, drawRefunds } from './refunds-scenario.ts';
import { checkWaiting, drawWaiting } from './waiting-scenario.ts';

/** A way to draw histories, and to judge them. */
export interface Scenario {
  readonly name: string;
  /** Returns undefined if the options rule out all histories of this scenario. */
  readonly draw: (seed: number, options: DrawOptions) => History | undefined;
  /** Returns the violated guarantees, one sentence for each. */
  readonly check: (history: History, played: PlayedHistory) => readonly string[];
}

/** The output of `simulate --json`. */
export interface SeedsReport {
  /** The number of seeds that were played. */
  readonly played: number;
  /** The seeds with a violation. */
  readonly failed: readonly number[];
}

/** The scenarios in the order in which a seed plays them. */
export const SCENARIOS: readonly Scenario[] = [
  { name: 'quotas', draw: drawQuota, check: checkQuota },
  { name: 'records', draw: drawRecords, check: checkRecords },
  { name: 'rates', draw: drawHistory, check: checkHistory },
  { name: 'refunds', draw: drawRefunds, check: checkRefunds },
  { name: 'data', draw: drawData, check: checkData },
  { name: 'peer-records', draw: drawPeerRecords, check: checkRecords },
  { name: 'fleets', draw: drawFleet, check: checkFleet },
  { name: 'partitions', draw: drawPartition, check: checkFleet },
  { name: 'waiting', draw: drawWaiting, check: checkWaiting },
  { name: 'bans', draw: drawBans, check: checkBans },
];
