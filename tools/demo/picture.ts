/**
 * `npm run demo:picture`: draws the pictures of the dashboard in `docs/images`. It runs the shop of
 * the demo, lets the greedy client attack its search, and photographs the dashboard. This takes
 * about three minutes.
 */
import { hostname } from 'node:os';
import { stdout } from 'node:process';
import { fileURLToPath } from 'node:url';
import { Command } from 'commander';
import type { Browser, Page } from 'playwright-core';
import { openPage, startBrowser } from '../../test/support/browser.ts';
import { requireServer } from '../../test/support/servers.ts';
import { GREEDY_CLIENT } from './clients.ts';
import type { Ports } from './ports.ts';
import { startStack } from './stack.ts';
import { Traffic } from './traffic.ts';

interface Picture {
  readonly file: string;
  readonly colorScheme: 'light' | 'dark';
  /** In pixels. */
  readonly width: number;
}

const DESKTOP_WIDTH = 1_400;
const PHONE_WIDTH = 390;
const PICTURES: readonly Picture[] = [
  { file: 'demo.png', colorScheme: 'light', width: DESKTOP_WIDTH },
  { file: 'dashboard-wide-light.png', colorScheme: 'light', width: DESKTOP_WIDTH },
  { file: 'dashboard-narrow-dark.png', colorScheme: 'dark', width: PHONE_WIDTH },
];

/** In pixels. A picture shows the first screen of the overview. */
const WINDOW_HEIGHT = 900;
const DEFAULT_PORTS: Ports = {
  gateways: [],
  admins: [],
  redis: undefined,
  prometheus: undefined,
  grafana: undefined,
};

/** Together, the two phases fill the chart of a new dashboard. */
const CALM_SECONDS = 50;
const ATTACK_SECONDS = 70;
const ATTACK_PER_SECOND = 200;

async function main(): Promise<void> {
  requireServer('redis-server');
  await using browser = await startBrowser();
  await using stack = await startStack(DEFAULT_PORTS);
  const limits = stack.limits.filter(({ name }) => name === 'search');
  const attack = { limits, perSecond: ATTACK_PER_SECOND };
  await using traffic = new Traffic(stack, attack, new AbortController().signal);
  const [instance] = stack.instances;
  if (instance === undefined) throw new Error('the demo has no instance');

  stdout.write(`shoppers browse for ${CALM_SECONDS} s\n`);
  await playFor(CALM_SECONDS, () => traffic.playCalm());

  stdout.write(`${GREEDY_CLIENT} attacks for ${ATTACK_SECONDS} s\n`);
  await playFor(ATTACK_SECONDS, () => traffic.playAttack());

  // The attack continues while the browser loads the page.
  let areTaken = false;
  const keepAttacking = async (): Promise<void> => {
    while (!areTaken) await traffic.playAttack();
  };
  const takePictures = async (): Promise<void> => {
    for (const picture of PICTURES) await photograph(browser, instance.adminUrl, picture);
    areTaken = true;
  };
  await Promise.all([keepAttacking(), takePictures()]);
}

async function playFor(seconds: number, playRound: () => Promise<unknown>): Promise<void> {
  const end = performance.now() + seconds * 1_000;
  while (performance.now() < end) await playRound();
}

/** Saves a picture of the dashboard at `url`. Fails if the dashboard reports a problem. */
async function photograph(browser: Browser, url: string, picture: Picture): Promise<void> {
  const { file, colorScheme, width } = picture;
  const viewport = { width, height: WINDOW_HEIGHT };
  await using dashboard = await openPage(browser, url, { viewport, colorScheme });
  const { page } = dashboard;
  await hideHostName(page);
  await waitForAttack(page);

  const path = fileURLToPath(new URL(`../../docs/images/${file}`, import.meta.url));
  await page.screenshot({ path });
  await page.unrouteAll({ behavior: 'ignoreErrors' });
  stdout.write(`saved ${path}\n`);
}

/** The pictures are published, so they must not name the machine that took them. */
async function hideHostName(page: Page): Promise<void> {
  await page.route('**/*', async (route) => {
    if (route.request().resourceType() !== 'fetch') return route.continue();

    const response = await route.fetch();
    const body = (await response.text()).replaceAll(JSON.stringify(hostname()), '"shop"');
    return route.fulfill({ response, body });
  });
  await page.reload();
}

async function waitForAttack(page: Page): Promise<void> {
  await page.locator('#throttled').getByText(GREEDY_CLIENT).first().waitFor();

  const status = await page.locator('#problems').innerText();
  if (!status.includes('No problems')) throw new Error(`the dashboard reports: ${status}`);
}

new Command('demo:picture')
  .description('Takes the pictures of the dashboard in docs/images, in about three minutes.')
  .parse();

await main();
