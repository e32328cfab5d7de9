/** The kinds of histories that each seed stands for, with their checks. */
import { checkBans, drawBans } from './bans-scenario.ts';
import { checkChangeStream, drawLateChanges, drawRepair } from './change-stream-scenario.ts';
import { checkBudgets, checkTeamBudget } from './check-budgets.ts';
import { checkFailover } from './check-failover.ts';
import { checkFleet } from './check-fleet.ts';
import { checkHistory } from './check-history.ts';
import { checkQuota } from './check-quota.ts';
import { checkData, drawData } from './data-scenario.ts';
import { drawBudgets, drawTeamBudget } from './draw-budgets.ts';
import { drawFailover } from './draw-failover.ts';
import { drawFleet, drawPartition } from './draw-fleet.ts';
import type { DrawOptions } from './draw-history.ts';
import { drawHistory } from './draw-history.ts';
import { drawQuota } from './draw-quota.ts';
import type { History } from './history.ts';
import { checkHungLeader, drawHungLeader } from './hung-leader-scenario.ts';
import { checkLoad, drawLoad } from './load-scenario.ts';
import type { PlayedHistory } from './play-history.ts';
import { checkRecords, drawPeerRecords, drawRecords } from './records-scenario.ts';
import { checkRefunds, drawRefunds } from './refunds-scenario.ts';
import { checkRelapses, drawRelapses } from './relapses-scenario.ts';
import { checkShares, drawShares, drawSharesWithDenials } from './shares-scenario.ts';
import { checkSteadyClient, withOnlySteadyClient, withSteadyClient } from './steady-client.ts';
import { checkWaiting, drawWaiting } from './waiting-scenario.ts';

/** A way to draw histories, and to check them. */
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

/** The scenarios in the order in which a seed plays them. Several can have the same name. */
export const SCENARIOS: readonly Scenario[] = [
  ...andSteadyClientAlone({ name: 'quotas', draw: drawQuota, check: checkQuota }),
  ...andSteadyClientAlone({ name: 'records', draw: drawRecords, check: checkRecords }),
  { name: 'late-changes', draw: drawLateChanges, check: checkChangeStream },
  { name: 'repairs', draw: drawRepair, check: checkChangeStream },
  ...andSteadyClientAlone({ name: 'rates', draw: drawHistory, check: checkHistory }),
  ...andSteadyClientAlone({ name: 'refunds', draw: drawRefunds, check: checkRefunds }),
  ...andSteadyClientAlone({ name: 'shares', draw: drawShares, check: checkShares }),
  { name: 'shares', draw: drawSharesWithDenials, check: checkShares },
  { name: 'relapses', draw: drawRelapses, check: checkRelapses },
  { name: 'failovers', draw: drawFailover, check: checkFailover },
  { name: 'loads', draw: drawLoad, check: checkLoad },
  joinedBySteadyClient({ name: 'data', draw: drawData, check: checkData }),
  joinedBySteadyClient({ name: 'peer-records', draw: drawPeerRecords, check: checkRecords }),
  joinedBySteadyClient({ name: 'fleets', draw: drawFleet, check: checkFleet }),
  joinedBySteadyClient({ name: 'partitions', draw: drawPartition, check: checkFleet }),
  { name: 'hung-leaders', draw: drawHungLeader, check: checkHungLeader },
  ...andSteadyClientAlone({ name: 'waiting', draw: drawWaiting, check: checkWaiting }),
  ...andSteadyClientAlone({ name: 'bans', draw: drawBans, check: checkBans }),
  { name: 'budgets', draw: drawBudgets, check: checkBudgets },
  { name: 'budgets', draw: drawTeamBudget, check: checkTeamBudget },
];

/** The names of the scenarios, each once. */
export const SCENARIO_NAMES: readonly string[] = [...new Set(SCENARIOS.map(({ name }) => name))];

/**
 * Returns the scenario, and a second one in which the steady client meets the same disturbances
 * alone. Among the other clients, its many requests would hide the bugs of idle instances.
 */
function andSteadyClientAlone(scenario: Scenario): readonly Scenario[] {
  const draw: Scenario['draw'] = (seed, options) => {
    const history = scenario.draw(seed, options);
    return history && withOnlySteadyClient(history);
  };
  return [scenario, { name: scenario.name, draw, check: checkSteadyClient }];
}

/**
 * Adds the steady client to the histories of a scenario between peers. It sends only a few requests
 * there, and a second history would repeat all messages of the peers.
 */
function joinedBySteadyClient({ name, draw, check }: Scenario): Scenario {
  return {
    name,
    draw: (seed, options) => {
      const history = draw(seed, options);
      return history && withSteadyClient(history);
    },
    check: (history, played) => [...check(history, played), ...checkSteadyClient(history, played)],
  };
}
