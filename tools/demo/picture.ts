/**
 * Draws the pictures of the dashboard in `docs/images`. It runs the demo, waits for its steady
 * attack, and photographs the dashboard. This takes about four minutes.
 */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { hostname } from 'node:os';
import { stdout } from 'node:process';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { Command } from 'commander';
import type { Browser, Page } from 'playwright-core';
import { openPage, startBrowser } from '../../test/support/clients/browser.ts';
import { end, spawnOwned } from '../../test/support/machine/child.ts';
import { requireServer } from '../../test/support/servers/servers.ts';
import { GREEDY_CLIENT } from './clients.ts';

interface Picture {
  readonly file: string;
  readonly colorScheme: 'light' | 'dark';
  /** In pixels. */
  readonly width: number;
  /** Whether the picture leaves out the decision times, and ends after the throttled clients. */
  readonly isCropped?: true;
}

const DESKTOP_WIDTH = 1_400;
const PHONE_WIDTH = 390;
const PICTURES: readonly Picture[] = [
  { file: 'demo.png', colorScheme: 'light', width: DESKTOP_WIDTH, isCropped: true },
  { file: 'dashboard-wide-light.png', colorScheme: 'light', width: DESKTOP_WIDTH },
  { file: 'dashboard-narrow-dark.png', colorScheme: 'dark', width: PHONE_WIDTH },
];

/** In pixels. A picture shows the first screen of the overview. */
const WINDOW_HEIGHT = 930;
/** In pixels. The space below the panels of a cropped picture. */
const MARGIN = 14;
/** The time in which a chart adapts to a new width of its panel. */
const RESIZE_MS = 2_000;

const DEMO = fileURLToPath(new URL('./run.ts', import.meta.url));
/** The demo prints this line when its steady attack begins. */
const INVITATION = /^Open (\S+), click /;
/**
 * The dashboard shows the last minute, which must not include the outage of Redis. The additional
 * time lets the decision times of the new instances settle.
 */
const STEADY_SECONDS = 135;

async function main(): Promise<void> {
  requireServer('redis-server');
  const demo = spawnOwned(process.execPath, [DEMO], { stdio: ['ignore', 'pipe', 'inherit'] });
  try {
    const url = await dashboardOfSteadyAttack(demo);
    await sleep(STEADY_SECONDS * 1_000);
    // The browser starts afterwards, because it delays the instances enough to raise their p99.
    const snapshot = await readSnapshot(url);
    await using browser = await startBrowser();
    for (const picture of PICTURES) await photograph(browser, url, snapshot, picture);
  } finally {
    await end(demo, 'SIGTERM');
  }
}

/** Shows the output of the demo, and returns the URL of the dashboard when the story has ended. */
async function dashboardOfSteadyAttack(demo: ChildProcess): Promise<string> {
  assert.ok(demo.stdout !== null);
  demo.stdout.pipe(stdout);

  for await (const line of createInterface({ input: demo.stdout })) {
    const url = INVITATION.exec(line)?.[1];
    if (url !== undefined) return url;
  }
  throw new Error('the demo has ended before its steady attack');
}

/** Saves a picture of the dashboard with the data of `snapshot`. Fails if it reports a problem. */
async function photograph(
  browser: Browser,
  url: string,
  snapshot: string,
  picture: Picture,
): Promise<void> {
  const { file, colorScheme, width, isCropped } = picture;
  const viewport = { width, height: WINDOW_HEIGHT };
  await using dashboard = await openPage(browser, url, { viewport, colorScheme });
  const { page } = dashboard;
  await page.route(/\/v1\/snapshot/, (route) => route.fulfill({ body: snapshot }));
  await page.reload();
  await waitForAttack(page);

  const image = isCropped ? await topOfOverview(page, width) : await page.screenshot();

  const path = fileURLToPath(new URL(`../../docs/images/${file}`, import.meta.url));
  await writeFile(path, image);
  await page.unrouteAll({ behavior: 'ignoreErrors' });
  stdout.write(`saved ${path}\n`);
}

/**
 * Photographs the overview from its top to the throttled clients. It leaves out the panels of the
 * decision time, which name strategies that a reader of the README has not met yet.
 */
async function topOfOverview(page: Page, width: number): Promise<Buffer> {
  await page.locator('#latency-panel, #latency-chart-panel').evaluateAll((panels) => {
    for (const panel of panels) panel.style.display = 'none';
  });
  await page.waitForTimeout(RESIZE_MS);

  const panels = await page.locator('#throttled-panel').boundingBox();
  assert.ok(panels !== null);
  const clip = { x: 0, y: 0, width, height: panels.y + panels.height + MARGIN };
  return page.screenshot({ clip });
}

/** Returns the data of the dashboard as JSON, without the name of this machine. */
async function readSnapshot(url: string): Promise<string> {
  const response = await fetch(new URL('/v1/snapshot?fleet=true', url));
  assert.equal(response.status, 200);
  return (await response.text())
    .replaceAll(`"${hostname()}"`, '"shop"')
    .replaceAll(`"${hostname()} #`, '"shop #');
}

async function waitForAttack(page: Page): Promise<void> {
  await page.locator('#throttled').getByText(GREEDY_CLIENT).first().waitFor();

  const status = await page.locator('#problems').innerText();
  if (!status.includes('Throttling')) throw new Error(`the dashboard reports: ${status}`);
}

new Command('npx node tools/demo/picture.ts')
  .description('Takes the pictures of the dashboard in docs/images, in about four minutes.')
  .parse();

await main();
