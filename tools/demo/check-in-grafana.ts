/**
 * Opens the dashboards in the official Grafana image while the demo runs. Exits with 1 if a panel
 * is missing, shows an error or has no data.
 */
import assert from 'node:assert/strict';
import { stderr, stdout } from 'node:process';
import { fileURLToPath } from 'node:url';
import { Command } from 'commander';
import type { Browser } from 'playwright-core';
import { startBrowser } from '../../test/support/clients/browser.ts';
import type { Prometheus } from '../../test/support/servers/prometheus.ts';
import { installHint, missingServers } from '../../test/support/servers/servers.ts';
import type { Board } from '../dashboards/board.ts';
import { BOARDS } from '../dashboards/files.ts';
import { startGrafanaImage } from './grafana.ts';
import { readOptions } from './options.ts';
import { COMPARED_LIMITS, checkPanels } from './panels.ts';
import { brokenPanels, expandRows } from './rendered-panels.ts';
import { SERVERS, startStack } from './stack.ts';
import { Traffic } from './traffic.ts';

const SCREENSHOTS = fileURLToPath(new URL('../../build/grafana', import.meta.url));
/** Grafana loads only the panels in view, so the window is as high as the longest dashboard. */
const VIEWPORT = { width: 1_400, height: 5_000 };
const DRAWN_WITHIN_MS = 60_000;

/** Returns whether all dashboards work. */
async function main(): Promise<boolean> {
  const missing = missingServers([...SERVERS, 'chromium']);
  if (missing.length > 0) {
    stderr.write(`${installHint(missing)}\n`);
    return false;
  }

  const options = readOptions(['--check']);
  assert.ok(options !== 'help');
  const neverStop = new AbortController().signal;
  await using stack = await startStack(options, neverStop);
  assert.ok(stack.prometheus !== undefined);

  await using traffic = new Traffic(stack, options.perSecond, neverStop);
  return await Promise.race([checkBoards(stack.prometheus), traffic.attackForever()]);
}

async function checkBoards(prometheus: Prometheus): Promise<boolean> {
  await using grafana = await startGrafanaImage(prometheus.url);
  await using browser = await startBrowser();

  // This waits for data, and prints the message of Prometheus for an invalid query.
  let hasPassed = await checkPanels(prometheus, print);

  for (const board of BOARDS) {
    const broken = await openBoard(browser, grafana.url, board);
    print(`${broken.length === 0 ? 'ok    ' : 'ERROR '} in Grafana: ${board.title}`);
    for (const line of broken) print(`         ${line}`);
    if (broken.length > 0) hasPassed = false;
  }
  return hasPassed;
}

/** Saves a screenshot of the dashboard, and returns one line for each broken panel. */
async function openBoard(browser: Browser, grafanaUrl: string, board: Board): Promise<string[]> {
  await using page = await browser.newPage({ viewport: VIEWPORT, locale: 'en-US' });
  const search = new URLSearchParams({
    from: 'now-5m',
    to: 'now',
    'var-reference': COMPARED_LIMITS.reference,
    'var-copies': COMPARED_LIMITS.copies,
  });
  await page.goto(`${grafanaUrl}/d/${board.uid}?${search}`);
  await expandRows(page, board);

  const broken = await brokenPanels(page, board, DRAWN_WITHIN_MS);
  await page.screenshot({ path: `${SCREENSHOTS}/${board.uid}.png` });
  return broken;
}

function print(line: string): void {
  stdout.write(`${line}\n`);
}

new Command('npx node tools/demo/check-in-grafana.ts')
  .description('Checks every panel of the dashboards in the official Grafana image.')
  .parse();

// Timers and requests to stopped servers may still be pending.
process.exit((await main()) ? 0 : 1);
