/** The dashboard's table of instances, also with hostile instance names. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Browser } from 'playwright-core';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import type { InstanceStatus } from '../../../../src/extensions/dashboard/status/instance-status.ts';
import { addUpTops } from '../../../../src/extensions/dashboard/top-keys/fleet-top.ts';
import { ALL_LIMITS, TopKeys } from '../../../../src/extensions/dashboard/top-keys/top-keys.ts';
import type { PeersStatus } from '../../../../src/extensions/peers/peers-status.ts';
import { accessibilityErrors } from '../../../support/clients/axe.ts';
import { openPage, openView, startBrowser, textOf } from '../../../support/clients/browser.ts';
import type { AdminOptions } from '../../../support/instances/admin-server.ts';
import { LIMIT_SUMMARY, startAdminOnly } from '../../../support/instances/admin-server.ts';
import { startPeerFleet, TOKEN } from '../../../support/instances/peer-fleet.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { shows } from './operator.ts';

/** The dashboard shows this time as "100 d 20 h ago", which is wider than its column on a phone. */
const AT = Date.now() - (100 * 24 + 20) * 3_600_000;

function report(n: number): PeersStatus {
  const states = ['alive', 'suspect', 'dead', 'gone'] as const;
  return {
    self: { address: '10.1.2.3:7946', incarnation: AT },
    discovery: 'dns',
    visibleShare: 0.8,
    isIsolated: false,
    failures: { arePingsUnanswered: false, isAddressTaken: false },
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

const NO_KEYS = new TopKeys(new VirtualClock()).summaryOf(ALL_LIMITS);
/** Three times 10.66 is shown as 32.0, but 10.66 alone would be shown as 10.7. */
const TRAFFIC = {
  history: { successful: [], throttled: [], blocked: [], failed: [] },
  perSecond: { successful: 10.66, throttled: 56.14, blocked: 0, failed: 0 },
  limits: [LIMIT_SUMMARY.name, 'copy'].map((name) => ({
    name,
    allowedPerSecond: 10.66,
    deniedPerSecond: 56.14,
  })),
  hasAllLimits: true,
  bySharing: [{ sharing: 'redis', perSecond: 1, bounds: [0.001, 0.002], counts: [0, 1, 0] }],
  eventLoop: { lag: { p50: 0.001, p99: 0.003 }, overloaded: false },
};

const HEALTHY = {
  version: '1.2.3',
  fingerprint: '0123abcd',
  inTransition: false,
  level: 'good',
  title: 'No problems',
  details: [],
  otherProblems: 0,
} as const;

interface RedisFleet {
  /** The number of instances at the last heartbeat. */
  readonly registered: number;
  /** Returns the instances that do not respond for a limit. */
  readonly missing?: (limit: string) => string[];
  readonly sampledFrom?: number;
  /** How the statuses of instances differ from a healthy one, by their hosts. */
  readonly statuses?: Readonly<Record<string, Partial<InstanceStatus>>>;
}

/** Starts the admin listener of a fleet on Redis, in which three instances report. */
function startRedisFleet(
  { registered, missing = () => [], sampledFrom, statuses }: RedisFleet,
  options: AdminOptions = {},
) {
  const collect = async (limit: string) => {
    const hosts = ['a', 'b', '<b>c'].filter((host) => !missing(limit).includes(host));
    const found = new Map(
      hosts.map((host) => {
        const status = { ...HEALTHY, id: host, ...statuses?.[host] };
        return [host, { ...NO_KEYS, host, traffic: TRAFFIC, status }];
      }),
    );
    return { ...addUpTops(found, missing(limit)), sampledFrom };
  };
  return startAdminOnly({
    store: () => ({ kind: 'single', keyPrefix: 'shop', instances: registered }),
    fleetTop: { collect },
    ...options,
  });
}

describe('the table of instances', () => {
  let browser: Browser;
  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  it('shows states, leaders and losses', async () => {
    await using running = await startAdminOnly({ peers: () => report(7) });
    await using watched = await openPage(browser, `http://127.0.0.1:${running.port}/#/fleet`);
    const { page, errors } = watched;
    await page.waitForSelector('#peers table');
    assert.match(
      await textOf(page, '#status'),
      /2 of 7 instances are unreachable 10.1.3.2:7946, 10.1.3.6:7946 Limits may/,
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

  it('lists the instances on Redis, with parts that add up to their total', async () => {
    await using running = await startRedisFleet({ registered: 3 });
    await using watched = await openPage(browser, `http://127.0.0.1:${running.port}/#/fleet`);
    const { page, errors } = watched;
    await page.waitForSelector('#instance-sum tr');

    assert.match(
      await textOf(page, '#instance-rows'),
      /^<b>c 67 84% 2\.0 ms 3\.0 ms a 67 .* b 66 /,
    );
    assert.equal(await textOf(page, '#instance-sum'), 'Together 200 84% 2.0 ms –');
    assert.deepEqual(await accessibilityErrors(page), []);

    await openView(page, 'Overview');
    assert.equal(await textOf(page, '#share-rows'), '<b>c 10.7 56 a 10.7 56 b 10.6 56');
    assert.equal(await textOf(page, '#share-sum'), 'Together 32.0 168');
    assert.deepEqual(errors, []);
  });

  it('shows the problem of another instance first, and the status of each', async () => {
    const statuses = {
      b: { fingerprint: 'ffffffff' },
      '<b>c': { level: 'bad', title: '<i>shop is down' },
    } as const;
    await using running = await startRedisFleet({ registered: 3, statuses });
    await using watched = await openPage(browser, `http://127.0.0.1:${running.port}/#/fleet`);
    const { page, errors } = watched;
    await page.waitForSelector('#status-rows tr');

    assert.match(await textOf(page, '#problems'), /^⚠ On <b>c: <i>shop is down ! The instances/);
    assert.match(
      await textOf(page, '#status-rows'),
      /^<b>c 1\.2\.3 0123abcd ⚠ <i>shop is down b 1\.2\.3 ffffffff \(differs\) ✓ No problems /,
    );
    assert.deepEqual(await accessibilityErrors(page), []);

    await page.locator('#fleet').uncheck();
    await page.waitForSelector('#statuses-panel', { state: 'hidden' });
    assert.match(await textOf(page, '#problems'), /^[✓●] /);
    assert.deepEqual(errors, []);
  });

  it('shows every column next to the cards of Redis and of a reload', async () => {
    await using running = await startRedisFleet(
      { registered: 3 },
      { lastReload: () => ({ at: AT, result: 'success', changes: [] }) },
    );
    await using watched = await openPage(browser, `http://127.0.0.1:${running.port}/#/fleet`);
    const { page } = watched;
    await page.waitForSelector('#reload-panel');

    for (const width of [1920, 1280, 1024, 800, 650]) {
      await page.setViewportSize({ width, height: 900 });
      // The browser reports the new size before its next frame, and `openPage` then measures.
      await page.evaluate('new Promise(requestAnimationFrame)');
      assert.equal(await page.locator('#instances thead th:visible').count(), 5);
    }
  });

  it('shows an enforced limit as the busiest, not its copy in shadow mode', async () => {
    await using running = await startRedisFleet(
      { registered: 3 },
      { limits: () => [{ ...LIMIT_SUMMARY, name: 'copy', mode: 'shadow' }, LIMIT_SUMMARY] },
    );
    await using watched = await openPage(browser, `http://127.0.0.1:${running.port}`);
    await watched.page.waitForSelector('#shares-limit a');
    assert.equal(await textOf(watched.page, '#shares-limit'), LIMIT_SUMMARY.name);
  });

  it('names instances that do not report in the first line', async () => {
    await using running = await startRedisFleet({ registered: 3, missing: () => ['a', 'b'] });
    await using watched = await openPage(browser, `http://127.0.0.1:${running.port}/#/fleet`);
    const { page } = watched;
    await page.waitForSelector('#instance-rows tr');

    assert.match(await textOf(page, '#problems'), /^! No data from 2 instances/);
    assert.doesNotMatch(await textOf(page, '#healthy'), /instances/);
    assert.match(await textOf(page, '#instances-scope'), /on 1 of 3 instances/);
  });

  const normalFleets: Record<string, RedisFleet> = {
    'an instance that has just left': { registered: 4 },
    'the rollout of a new limit': {
      registered: 3,
      missing: (limit) => (limit === ALL_LIMITS ? [] : ['a']),
    },
    'a sample with a gap': { registered: 400, missing: () => ['a'], sampledFrom: 400 },
  };
  for (const [name, fleet] of Object.entries(normalFleets)) {
    it(`does not warn of ${name}`, async () => {
      await using running = await startRedisFleet(fleet);
      await using watched = await openPage(browser, `http://127.0.0.1:${running.port}/#/fleet`);
      const { page } = watched;
      await page.waitForSelector('#problems li');

      assert.match(await textOf(page, '#problems'), /^● Throttling 84% of requests/);
      assert.equal(await page.textContent('#fleet-warning'), '');
    });
  }

  it('stays readable with very many instances', async () => {
    await using running = await startAdminOnly({ peers: () => report(1_000) });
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
    const inState = (state: string | RegExp): Promise<number> =>
      page.locator('#peers td', { hasText: state }).count();
    await shows(page, '#status', /No problems .*, 4 instances/);
    assert.equal(await inState('alive'), 3);
    await eventually('each has a lag', async () => (await inState(/\d\s[µm]s/)) === 4);
    await eventually('there is a leader', async () => (await inState('partitions')) > 0);
    await last.gateway.kill9();
    // Its port refuses connections, which proves that the instance has stopped.
    await eventually('it is gone', async () => (await inState('gone')) === 1);
    await shows(page, '#status', /No problems .*, 3 instances/);
    const frozen = fleet.instances[1];
    frozen?.gateway.signal('SIGSTOP');
    try {
      await shows(page, '#status', /1 of 3 instances are unreachable/);
      assert.equal(await inState('dead'), 1);
    } finally {
      frozen?.gateway.signal('SIGCONT');
    }
    assert.deepEqual(errors, []);
  });
});
