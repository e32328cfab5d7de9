/**
 * Reads the state of a dashboard's panels from Grafana's page. The test IDs are those of the
 * package `@grafana/e2e-selectors`.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Page } from 'playwright-core';
import type { Board, Panel } from '../dashboards/board.ts';

const PANEL = '[data-viz-panel-key]';
const ROW_ID = 'data-testid dashboard-row-title';
const HEADER_ID = 'data-testid Panel header';
const ERROR_ID = 'data-testid Panel status error';
/** Replaces the graph of a panel, for example with "No data". */
const MESSAGE_ID = 'data-testid Panel data error message';
const POLL_EVERY_MS = 500;

/** Opens the collapsed rows of the board, because their panels are not on the page before. */
export async function expandRows(page: Page, board: Board): Promise<void> {
  for (const { title, isCollapsed } of board.rows) {
    if (isCollapsed === true) await page.getByTestId(`${ROW_ID}-${title}`).click();
  }
}

/**
 * Waits until all panels of the board are drawn without an error. Returns one line for each panel
 * that is not by the deadline.
 */
export async function brokenPanels(page: Page, board: Board, withinMs: number): Promise<string[]> {
  const deadline = performance.now() + withinMs;
  for (;;) {
    const broken: string[] = [];
    for (const panel of board.rows.flatMap((row) => row.panels)) {
      const defect = await defectOf(page, panel);
      if (defect !== undefined) broken.push(`${panel.title}: ${defect}`);
    }

    if (broken.length === 0 || performance.now() > deadline) return broken;
    await sleep(POLL_EVERY_MS);
  }
}

/** Returns `undefined` only if the panel shows data, so that an unknown page fails the check. */
async function defectOf(page: Page, { title, kind }: Panel): Promise<string | undefined> {
  const panel = page.locator(PANEL, { has: page.getByTestId(`${HEADER_ID} ${title}`) });
  if ((await panel.count()) === 0) return 'is not on the page';
  if ((await panel.getByTestId(ERROR_ID).count()) > 0) return 'shows an error';

  const [message] = await panel.getByTestId(MESSAGE_ID).allInnerTexts();
  if (message !== undefined) return `shows "${message}"`;

  if (kind !== 'stat') {
    const hasGraph = (await panel.locator('canvas').count()) > 0;
    return hasGraph ? undefined : 'shows no graph';
  }
  const content = (await panel.innerText()).replace(title, '');
  return /\d/.test(content) ? undefined : 'shows no number';
}
