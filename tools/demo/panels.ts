/** Checks the queries of the dashboards and the alerting rules with Prometheus, like Grafana. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Prometheus } from '../../test/support/servers/prometheus.ts';
import type { Board } from '../dashboards/board.ts';
import { BOARDS } from '../dashboards/files.ts';

const POLL_EVERY_MS = 100;
const DATA_WITHIN_MS = 60_000;

/** The demo has no shadow copies. These limits stand in for them, so that the panel has data. */
export const COMPARED_LIMITS = { reference: 'search', copies: 'products|reviews' };

interface PanelQuery {
  readonly panel: string;
  readonly expr: string;
}

/** Prints whether each dashboard and the rules work. Returns whether all of them do. */
export async function checkPanels(prometheus: Prometheus, print: (line: string) => void) {
  let errorCount = 0;
  const report = (summary: string, errors: readonly string[]): void => {
    errorCount += errors.length;
    print(`${errors.length === 0 ? 'ok    ' : 'ERROR '} ${summary}`);
    for (const error of errors) print(`         ${error}`);
  };

  const deadline = performance.now() + DATA_WITHIN_MS;
  for (const board of BOARDS) {
    const errors = await queriesWithoutData(prometheus, board, deadline - performance.now());
    const queries = queriesOf(board).length;
    report(`dashboard ${board.title}: ${queries} queries, ${errors.length} without data`, errors);
  }

  const { count, errors } = await rulesReport(prometheus, deadline - performance.now());
  report(`recording rules and alerts: ${count} loaded, ${errors.length} with errors`, errors);
  return errorCount === 0;
}

function queriesOf(board: Board): readonly PanelQuery[] {
  const panels = board.rows.flatMap((row) => row.panels);
  return panels.flatMap(({ title, queries }) =>
    queries.map(({ expr }) => ({ panel: title, expr: withAllFilters(expr) })),
  );
}

/**
 * Waits until every query of the dashboard has returned a number. Returns those that have not by
 * the deadline.
 */
async function queriesWithoutData(
  prometheus: Prometheus,
  board: Board,
  withinMs: number,
): Promise<string[]> {
  const deadline = performance.now() + withinMs;
  const failed: string[] = [];
  for (const { panel, expr } of queriesOf(board)) {
    let error = await queryError(prometheus, expr);
    while (error !== undefined && performance.now() < deadline) {
      await sleep(POLL_EVERY_MS);
      error = await queryError(prometheus, expr);
    }
    if (error !== undefined) failed.push(`${board.title}: ${panel}: ${error}`);
  }
  return failed;
}

/** Returns an error if a query has no number, or if it draws Prometheus, the foreign target. */
async function queryError(prometheus: Prometheus, expr: string): Promise<string | undefined> {
  try {
    const [foreign] = await prometheus.query('process_resident_memory_bytes{job="prometheus"}');
    if (foreign === undefined) return 'Prometheus has not scraped itself';

    const found = await prometheus.query(expr);
    if (found.some(({ metric }) => metric['instance'] === foreign.metric['instance'])) {
      return `another program appears in ${expr}`;
    }
    return found.some(({ value }) => Number.isFinite(value)) ? undefined : `no number for ${expr}`;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

/** Sets all filters of the dashboard to "All", and selects the limits to compare. */
export function withAllFilters(expr: string): string {
  return expr
    .replaceAll('$cluster', '.*')
    .replaceAll('$namespace', '.*')
    .replaceAll('$job', '.*')
    .replaceAll('$instance', '.*')
    .replaceAll('$reference', COMPARED_LIMITS.reference)
    .replaceAll('$copies', COMPARED_LIMITS.copies)
    .replaceAll('$__rate_interval', '5s');
}

interface RulesReport {
  readonly count: number;
  readonly errors: readonly string[];
}

/** Waits until every rule has been evaluated once. */
async function rulesReport(prometheus: Prometheus, withinMs: number): Promise<RulesReport> {
  const deadline = performance.now() + withinMs;
  for (;;) {
    const { data } = (await (
      await fetch(`${prometheus.url}/api/v1/rules`)
    ).json()) as RulesResponse;
    const rules = data.groups.flatMap((group) => group.rules);
    const failing = rules.filter(({ health }) => health !== 'ok');
    if (failing.length === 0 || performance.now() > deadline) {
      return {
        count: rules.length,
        errors: failing.map(({ name, health, lastError }) => `${name}: ${lastError ?? health}`),
      };
    }
    await sleep(POLL_EVERY_MS);
  }
}

interface RulesResponse {
  readonly data: {
    readonly groups: readonly {
      readonly rules: readonly {
        readonly name: string;
        readonly health: string;
        readonly lastError?: string;
      }[];
    }[];
  };
}
