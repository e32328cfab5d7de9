/** Scrapers from thousands of addresses, on real instances and in a real browser. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ShownCrowd } from '../../../../src/cli/top/crowd-table.ts';
import { accessibilityErrors } from '../../../support/clients/axe.ts';
import { openPage, startBrowser, textOf } from '../../../support/clients/browser.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { runSluice, startAsChildProcess } from '../../../support/instances/gateway-process.ts';
import { metric } from '../../../support/instances/metrics.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { PATIENCE } from '../../../support/time/patience.ts';

const CONNECTIONS = 8;
const SCRAPER = '<b>scraper</b>/1.0';
const CONFIG = {
  listen: '127.0.0.1:0',
  admin: { listen: '127.0.0.1:0' },
  log: { level: 'warn', access: 'off' },
  trustedProxies: ['127.0.0.1'],
  routes: [{ respond: {} }],
};

/** Sends one request from each of `addresses` addresses, 100 in each network. */
async function visit(port: number, addresses: number, userAgent: string): Promise<void> {
  const connections = Array.from({ length: CONNECTIONS }, async (_, first) => {
    for (let i = first; i < addresses; i += CONNECTIONS) {
      const address = `10.0.${Math.floor(i / 100)}.${i % 100}`;
      const headers = { 'x-forwarded-for': address, 'user-agent': userAgent };
      await (await fetch(`http://127.0.0.1:${port}/`, { headers })).arrayBuffer();
    }
  });
  await Promise.all(connections);
}

async function read<T>(url: string): Promise<T> {
  return (await (await fetch(url)).json()) as T;
}

describe('a crowd of clients', () => {
  it('is a notice on the dashboard, whose link leads to the recipe', async () => {
    await using browser = await startBrowser();
    await using gateway = await startInProcess(CONFIG);
    await using opened = await openPage(browser, `${gateway.adminUrl}/#/clients`);
    const { page, errors } = opened;
    await visit(gateway.port, 5, 'Mozilla/5.0');
    await eventually('the usual number is known', async () => {
      const url = `${gateway.adminUrl}/v1/snapshot`;
      const { crowd } = await read<{ crowd: { history: number[] } }>(url);
      return crowd.history.filter((addresses) => addresses > 0).length >= 3;
    });
    await eventually('the first data', async () => (await textOf(page, '#link')) === 'live');
    assert.match(await textOf(page, '#problems'), /No problems/);

    await visit(gateway.port, 1_000, SCRAPER);
    const notice = /Sudden crowd of clients [\d,]{3,} addresses.* usually \d.*<b>scraper<\/b>/;
    await eventually('the notice', async () => notice.test(await textOf(page, '#problems')));
    // The notice can come from a snapshot that was taken before all networks had sent requests.
    await eventually('all networks', async () =>
      /10\.0\.\d+\.0\/24.*Other networks/.test(await textOf(page, '#network-rows')),
    );
    assert.deepEqual(await accessibilityErrors(page), []);
    await page.locator('#problems a').click();
    assert.match(await textOf(page, 'section:target'), /^Scrapers.*fair: header:user-agent/);
    assert.deepEqual(errors, []);
  });

  it('counts each address once, over workers and over instances', async () => {
    const redis = await startRedis();
    await using _redis = { [Symbol.asyncDispose]: () => redis.stop() };
    const config = { ...CONFIG, redis: { url: redis.url, timeout: PATIENCE } };
    await using withWorkers = await startAsChildProcess({ config: { ...config, workers: 2 } });
    await using other = await startInProcess(config);
    await visit(withWorkers.port, 40, SCRAPER);
    await visit(withWorkers.port, 40, SCRAPER);
    await visit(other.port, 60, SCRAPER);

    for (const [url, requests, addresses] of [
      [`${withWorkers.adminUrl}/v1/crowd`, 80, 40],
      [`${withWorkers.adminUrl}/v1/crowd?fleet=true`, 140, 60],
      [`${other.adminUrl}/v1/crowd?fleet=true`, 140, 60],
    ] as const) {
      await eventually(url, async () => (await read<ShownCrowd>(url)).requests === requests);
      assert.ok(Math.abs((await read<ShownCrowd>(url)).addresses - addresses) <= 3, url);
    }
    const gauge = await metric(withWorkers.adminUrl, /^sluice_client_addresses /);
    assert.ok(Math.abs(gauge - 40) <= 3);

    const admin = `127.0.0.1:${other.adminPort}`;
    const { stdout } = await runSluice([
      'top',
      '--admin',
      admin,
      '--crowd',
      '--once',
      '--no-fleet',
    ]);
    assert.match(stdout, /^client addresses: about \d\d; last minute; 1 instance .*\n/);
    assert.match(stdout, /60 +100% {2}10\.0\.0\.0\/24\n\n.*user agent\n +60 +100% {2}<b>scraper/);
  });
});
