/**
 * `npm run demo:picture`: draws the pictures of the dashboard in `docs/images`. It runs the shop of
 * the demo, lets the greedy client attack its search, and photographs the dashboard. This takes
 * about three minutes.
 */
import { stdout } from 'node:process';
import { fileURLToPath } from 'node:url';
import type { Browser, Page } from 'playwright-core';
import { openPage, startBrowser } from '../../test/support/browser.ts';
import { requireServer } from '../../test/support/servers.ts';
import type { Ports } from './ports.ts';
import { GREEDY_CLIENT } from './shop.ts';
import { startStack } from './stack.ts';
import type { Wave } from './traffic.ts';
import { NO_WAVE, ROUND_SECONDS, Traffic, waveAgainst } from './traffic.ts';

interface Picture {
  readonly file: string;
  readonly colorScheme: 'light' | 'dark';
  /** In pixels. */
  readonly width: number;
  /** The picture ends below the first element that matches this selector. */
  readonly lastElement: string;
}

const DESKTOP_WIDTH = 1_400;
const PHONE_WIDTH = 390;
const PICTURES: readonly Picture[] = [
  { file: 'demo.png', colorScheme: 'light', width: DESKTOP_WIDTH, lastElement: '#who' },
  {
    file: 'dashboard-wide-light.png',
    colorScheme: 'light',
    width: DESKTOP_WIDTH,
    lastElement: '#limits > *',
  },
  {
    file: 'dashboard-narrow-dark.png',
    colorScheme: 'dark',
    width: PHONE_WIDTH,
    lastElement: 'section:has(> #throttled)',
  },
];

/** In pixels. The window is higher than any picture, so that nothing scrolls. */
const WINDOW_HEIGHT = 2_400;
const MARGIN = 12;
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
  await using traffic = new Traffic(stack, new AbortController().signal);
  const [instance] = stack.instances;
  if (instance === undefined) throw new Error('the demo has no instance');

  stdout.write(`customers browse for ${CALM_SECONDS} s\n`);
  await playFor(CALM_SECONDS, traffic, NO_WAVE);

  stdout.write(`${GREEDY_CLIENT} attacks for ${ATTACK_SECONDS} s\n`);
  const search = stack.limits.filter(({ name }) => name === 'search');
  const wave = waveAgainst(search, ATTACK_PER_SECOND);
  await playFor(ATTACK_SECONDS, traffic, wave);

  // The attack continues while the browser loads the page.
  let areTaken = false;
  const attack = async (): Promise<void> => {
    while (!areTaken) await traffic.playRound(wave);
  };
  const takePictures = async (): Promise<void> => {
    for (const picture of PICTURES) await photograph(browser, instance.adminUrl, picture);
    areTaken = true;
  };
  await Promise.all([attack(), takePictures()]);
}

async function playFor(seconds: number, traffic: Traffic, wave: Wave): Promise<void> {
  for (let played = 0; played < seconds; played += ROUND_SECONDS) await traffic.playRound(wave);
}

/** Saves a picture of the dashboard at `url`. Fails if the dashboard reports a problem. */
async function photograph(browser: Browser, url: string, picture: Picture): Promise<void> {
  const { file, colorScheme, width, lastElement } = picture;
  const viewport = { width, height: WINDOW_HEIGHT };
  await using dashboard = await openPage(browser, url, { viewport, colorScheme });
  const { page } = dashboard;
  await waitForAttack(page);

  const box = await page.locator(lastElement).first().boundingBox();
  if (box === null) throw new Error(`the dashboard does not show ${lastElement}`);

  const path = fileURLToPath(new URL(`../../docs/images/${file}`, import.meta.url));
  const height = box.y + box.height + MARGIN;
  await page.screenshot({ path, clip: { x: 0, y: 0, width, height } });
  stdout.write(`saved ${path}\n`);
}

async function waitForAttack(page: Page): Promise<void> {
  await page.locator('#throttled').getByText(GREEDY_CLIENT).first().waitFor();

  const status = await page.locator('#problems').innerText();
  if (!status.includes('No problems')) throw new Error(`the dashboard reports: ${status}`);
}

await main();
