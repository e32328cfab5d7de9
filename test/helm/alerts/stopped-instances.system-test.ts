/**
 * The alerts after instances have stopped, for each supported scrape interval. Prometheus writes no
 * stale marker for an instance that stops while Prometheus restarts, so each test runs both ways.
 */
import { describe, it } from 'node:test';
import type { RuleTest } from '../../support/helm/rule-tests.ts';
import { testRules } from '../../support/helm/rule-tests.ts';

/** The values of a series, each with the second at which it begins. */
type Changes = Readonly<Record<number, number | 'stopped'>>;

const MINUTE = 60;

const leads = (instance: string) =>
  `sluice_leader_partitions{job="shop",instance="${instance}",sharing="leader"}`;

/** Returns the series of an instance whose scrapes succeed (1) or fail (0). */
function target(instance: string, up: Changes): Record<string, Changes> {
  const labels = `{job="shop",instance="${instance}"}`;
  const info: Changes = Object.fromEntries(
    Object.entries(up).map(([second, value]) => [second, value === 1 ? 1 : 'stopped']),
  );
  return { [`up${labels}`]: up, [`sluice_build_info${labels}`]: info };
}

/** Expects that exactly the given alerts fire at a second. */
function firingAt(second: number, ...alerts: string[]) {
  return {
    eval_time: `${second}s`,
    expr: 'group by (alertname, job) (ALERTS{alertstate="firing"})',
    exp_samples: alerts.map((alert) => ({ labels: `{alertname="${alert}",job="shop"}`, value: 1 })),
  };
}

/** Expects that no alert has fired up to a second. */
function silentUntil(second: number) {
  return {
    ...firingAt(second),
    expr: `last_over_time(ALERTS{alertstate="firing"}[${second}s])`,
  };
}

for (const interval of [15, 30, 60]) {
  for (const marker of ['stale', '_']) {
    const variant = marker === 'stale' ? 'with stale markers' : 'without stale markers';

    /** Scrapes the series until the last check. */
    const scenario = (
      series: Readonly<Record<string, Changes>>,
      ...checks: ReturnType<typeof firingAt>[]
    ): RuleTest => {
      const end = Math.max(...checks.map(({ eval_time }) => Number.parseInt(eval_time, 10)));
      return {
        interval: `${interval}s`,
        input_series: Object.entries(series).map(([name, changes]) => ({
          series: name,
          values: scrape(changes, { interval, marker, end }),
        })),
        promql_expr_test: checks,
      };
    };

    describe(`scrapes every ${interval} seconds, ${variant}`, () => {
      it('a replaced instance and a rollout fire no alert on leaders', () => {
        const replacement = {
          [leads('a')]: { 0: 43 },
          [leads('old')]: { 0: 21, 300: 'stopped' },
          [leads('new')]: { 300: 21 },
        } as const;
        const rollout: Record<string, Changes> = {};
        for (let pod = 0; pod < 8; pod++) {
          const replacedAt = 300 + 30 * pod;
          rollout[leads(`old-${pod}`)] = { 0: 8, [replacedAt]: 'stopped' };
          rollout[leads(`new-${pod}`)] = { [replacedAt]: 8 };
        }

        const silent = silentUntil(15 * MINUTE);
        testRules([scenario(replacement, silent), scenario(rollout, silent)], '15s');
      });

      it('a split fires after 150 seconds despite a replacement, and ends when it heals', () => {
        const split = {
          [leads('a')]: { 0: 32, 300: 64, 900: 32 },
          [leads('old')]: { 0: 32, 240: 'stopped' },
          [leads('new')]: { 240: 32, 300: 64, 900: 32 },
        } as const;

        const checks = [firingAt(450, 'SluiceLeadersInconsistent'), firingAt(900)];
        testRules([scenario(split, ...checks)], '15s');
      });

      it('one of three instances fires an alert after five minutes, until it is back', () => {
        const fleet = {
          ...target('a', { 0: 1 }),
          ...target('b', { 0: 1 }),
          ...target('frozen', { 0: 1, 300: 0, 900: 1 }),
        };

        const checks = [silentUntil(585), firingAt(600, 'SluiceInstanceDown'), firingAt(900)];
        testRules([scenario(fleet, ...checks)], '15s');
      });

      it('an instance that restarts, was removed or has never answered fires no alert', () => {
        const fleet = {
          ...target('a', { 0: 1 }),
          ...target('restarts', { 0: 1, 300: 0, 540: 1 }),
          ...target('removed', { 0: 1, 300: 'stopped' }),
          ...target('failed-and-removed', { 0: 1, 300: 0, 480: 'stopped' }),
          ...target('never-answered', { 0: 0 }),
        };

        testRules([scenario(fleet, silentUntil(20 * MINUTE))], '15s');
      });

      it('SluiceDown replaces the alerts of single instances', () => {
        const together = { ...target('a', { 0: 1, 300: 0 }), ...target('b', { 0: 1, 300: 0 }) };
        const inTurn = { ...target('a', { 0: 1, 300: 0 }), ...target('b', { 0: 1, 900: 0 }) };
        const alertNames = 'count(group by (alertname) (ALERTS{alertstate="firing"}))';
        const neverBoth = {
          ...firingAt(1_500),
          expr: `last_over_time((${alertNames} > 1)[25m:15s])`,
        };

        const down = firingAt(1_500, 'SluiceDown');
        testRules(
          [
            scenario(together, firingAt(600, 'SluiceDown'), down, neverBoth),
            scenario(inTurn, firingAt(960, 'SluiceInstanceDown'), down, neverBoth),
          ],
          '15s',
        );
      });

      it('the last values of a stopped instance fire no alert', () => {
        const old = 'job="shop",instance="old"';
        const lastScrape = (healthy: number, failed: number): Changes => ({
          0: healthy,
          [600 - interval]: failed,
          600: 'stopped',
        });
        const series = {
          [`sluice_peers{${old},state="dead"}`]: lastScrape(0, 1),
          [`sluice_upstream_slow{${old},upstream="api"}`]: lastScrape(0, 1),
          [`sluice_instance_isolated{${old}}`]: { 0: 0, 480: 1, 600: 'stopped' },
          [`sluice_upstream_server_healthy{${old},upstream="api",server="x"}`]: {
            0: 1,
            480: 0,
            600: 'stopped',
          },
          [`sluice_config_reloads_total{${old},result="failure"}`]: { 180: 1, 600: 'stopped' },
          [`sluice_config_fingerprint{${old}}`]: { 0: 1, [27 * MINUTE]: 'stopped' },
          'sluice_config_fingerprint{job="shop",instance="new"}': { 0: 2 },
          [`sluice_store_node_up{${old},node="redis"}`]: lastScrape(1, 0),
          [`sluice_store_circuit_state{${old},state="open"}`]: lastScrape(0, 1),
        } as const;

        testRules([scenario(series, silentUntil(35 * MINUTE))], '15s');
      });
    });
  }
}

/** Returns the samples of a series in the notation of promtool. */
function scrape(
  changes: Changes,
  { interval, marker, end }: { interval: number; marker: string; end: number },
): string {
  const samples: string[] = [];
  let previous: Changes[number] | undefined;
  for (let second = 0; second <= end; second += interval) {
    const value = Object.entries(changes).findLast(([start]) => Number(start) <= second)?.[1];
    if (typeof value === 'number') samples.push(String(value));
    else samples.push(typeof previous === 'number' ? marker : '_');
    previous = value;
  }
  return samples.join(' ');
}
