/**
 * `npm run demo:picture`: draws the picture of the README. It runs the shop of the demo, lets the
 * greedy client attack its search, and photographs the dashboard. This takes about three minutes.
 */
import { stdout } from 'node:process';
import { fileURLToPath } from 'node:url';
import type { Page } from 'playwright-core';
import { openPage, startBrowser } from '../../test/support/browser.ts';
import { requireServer } from '../../test/support/servers.ts';
import type { Ports } from './ports.ts';
import { GREEDY_CLIENT } from './shop.ts';
import { startStack } from './stack.ts';
import type { Wave } from './traffic.ts';
import { NO_WAVE, ROUND_SECONDS, Traffic, waveAgainst } from './traffic.ts';

const FILE = fileURLToPath(new URL('../../docs/images/demo.png', import.meta.url));
const WIDTH = 1_400;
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
  let isTaken = false;
  const attack = async (): Promise<void> => {
    while (!isTaken) await traffic.playRound(wave);
  };
  const takePicture = async (): Promise<void> => {
    await using dashboard = await openPage(browser, instance.adminUrl, {
      viewport: { width: WIDTH, height: WIDTH },
      colorScheme: 'light',
    });
    await photograph(dashboard.page);
    isTaken = true;
  };
  await Promise.all([attack(), takePicture()]);
  stdout.write(`saved ${FILE}\n`);
}

async function playFor(seconds: number, traffic: Traffic, wave: Wave): Promise<void> {
  for (let played = 0; played < seconds; played += ROUND_SECONDS) await traffic.playRound(wave);
}

/** Saves the page down to its first row of limits. Fails if the dashboard reports a problem. */
async function photograph(page: Page): Promise<void> {
  await page.locator('#throttled').getByText(GREEDY_CLIENT).first().waitFor();

  const status = await page.locator('#problems').innerText();
  if (!status.includes('No problems')) throw new Error(`the dashboard reports: ${status}`);

  const card = await page.locator('#limits > *').first().boundingBox();
  if (card === null) throw new Error('the dashboard shows no limit');
  const height = card.y + card.height + MARGIN;
  await page.screenshot({ path: FILE, clip: { x: 0, y: 0, width: WIDTH, height } });
}

await main();
