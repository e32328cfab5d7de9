/** The dashboard's table of instances, also with hostile instance names. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Browser } from 'playwright-core';
import type { PeersStatus } from '../../../src/sharing/peers/peers-status.ts';
import { accessibilityErrors } from '../../admin/axe.ts';
import { startAdmin } from '../../admin/harness.ts';
import { openPage, startBrowser, textOf } from '../../support/browser.ts';
import { eventually } from '../../support/eventually.ts';
import { startUpstream } from '../../support/http.ts';
import { startPeerFleet, TOKEN } from '../peers/peers-fleet.ts';

const AT = Date.UTC(2026, 10, 23, 18);

function report(n: number): PeersStatus {
  const states = ['alive', 'suspect', 'dead', 'gone'] as const;
  return {
    self: { address: '10.1.2.3:7946', incarnation: AT },
    discovery: 'dns',
    visibleShare: 0.8,
    peers: Array.from({ length: n }, (_, i) => ({
      address: i === 0 ? '<b>&"host":7946' : `10.1.3.${i}:7946`,
      incarnation: AT,
      state: states[i % 4] ?? 'alive',
      since: AT,
    })),
    leaders: [
      { sharing: 'leader', address: '10.1.2.3:7946', partitions: 34 },
      { sharing: 'leader', address: '10.1.3.4:7946', partitions: 30 },
    ],
  };
}

describe('the table of instances', () => {
  let browser: Browser;
  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  it('shows states, leaders and losses', async () => {
    await using running = await startAdmin({ peers: () => report(7) });
    await using watched = await openPage(browser, `http://127.0.0.1:${running.port}/#/fleet`);
    const { page, errors } = watched;
    await page.waitForSelector('#peers table');
    assert.match(
      await textOf(page, '#status'),
      /2 of 7 instances are unreachable Each limit falls back/,
    );
    assert.equal(await page.locator('#peers tbody tr').count(), 8);
    assert.equal(await page.locator('#peers b').count(), 0);
    const table = await textOf(page, '#peers');
    assert.match(table, /10\.1\.2\.3:7946 this instance .* 34 partitions/);
    assert.match(table, /<b>&"host":7946 alive/);
    assert.match(table, /10\.1\.3\.4:7946 alive .* 30 partitions/);
    assert.deepEqual(await accessibilityErrors(page), []);
    assert.deepEqual(errors, []);
  });

  it('stays readable with very many instances', async () => {
    await using running = await startAdmin({ peers: () => report(1_000) });
    await using watched = await openPage(browser, `http://127.0.0.1:${running.port}/#/fleet`, {
      viewport: { width: 360, height: 800 },
    });
    const { page, errors } = watched;
    await page.waitForSelector('#peers table');
    assert.equal(await page.locator('#peers tbody tr').count(), 33);
    assert.match(await textOf(page, '#status'), /250 of 1001 instances are unreachable/);
    assert.match(await textOf(page, '#peers-note'), /968 more not shown/);
    assert.deepEqual(errors, []);
  });

  it('shows real instances, and updates when one crashes', async () => {
    await using upstream = await startUpstream();
    await using fleet = await startPeerFleet({
      sharing: 'random-leaders',
      limit: { rate: '100/1m' },
      upstream: upstream.url,
      instances: 4,
    });
    await fleet.together();
    const [first, , last] = fleet.instances;
    assert.ok(first !== undefined && last !== undefined);
    const httpCredentials = { username: 'me', password: TOKEN };
    await using watched = await openPage(browser, `${first.gateway.adminUrl}/#/fleet`, {
      httpCredentials,
    });
    const { page, errors } = watched;
    await page.waitForSelector('#peers table');
    const inState = (state: string): Promise<number> =>
      page.locator('#peers td', { hasText: state }).count();
    assert.match(await textOf(page, '#status'), /No problems .*, 4 instances/);
    assert.equal(await inState('alive'), 3);
    await eventually('there is a leader', async () => (await inState('partitions')) > 0);
    await last.gateway.kill9();
    // Its port refuses connections, which proves that the instance has stopped.
    await eventually('it is gone', async () => (await inState('gone')) === 1);
    await eventually('three are left', async () =>
      /No problems .*, 3 instances/.test(await textOf(page, '#status')),
    );
    const frozen = fleet.instances[1];
    frozen?.gateway.signal('SIGSTOP');
    try {
      await eventually('it is lost', async () =>
        /1 of 3 instances are unreachable/.test(await textOf(page, '#status')),
      );
      assert.equal(await inState('dead'), 1);
    } finally {
      frozen?.gateway.signal('SIGCONT');
    }
    assert.deepEqual(errors, []);
  });
});
