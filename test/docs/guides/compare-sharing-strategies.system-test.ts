/** Runs the guide that compares sharing strategies: three instances, Redis, etcd and Prometheus. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { configOf, withTenthOfRates } from '../../support/docs/guide.ts';
import { ROOT, readPage, readRecipe } from '../../support/docs/markdown.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { startEtcd } from '../../support/servers/etcd.ts';
import type { Prometheus } from '../../support/servers/prometheus.ts';
import { startPrometheus } from '../../support/servers/prometheus.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const GUIDE = 'docs/guides/compare-sharing-strategies.md';
const DASHBOARD = 'helm/sluice/dashboards/sluice-trade-offs.json';
const INSTANCES = 3;
/** A tenth of the guide's limit. */
const LIMIT = 60;
const LIMIT_OF_COPIES = 10;
/** A result changes only with a scrape, and each attempt sends requests. */
const POLLING = { every: 250 };
const COPIES = ['gossip', 'leader', 'mesh', 'random-leaders'];
const STRATEGIES = [...COPIES, 'redis'];

interface QuotaOfKey {
  readonly counters: readonly [{ readonly remaining: number }];
}

interface Panel {
  readonly title: string;
  readonly targets?: readonly { readonly expr: string }[];
  /** The panels of a collapsed row. */
  readonly panels?: readonly Panel[];
}

/** Returns the queries of the dashboard, with the values that Grafana gives its variables. */
function readPanelQueries(
  reference = 'as-redis',
  copies = 'as-.*',
): { title: string; query: string }[] {
  const { panels }: { panels: Panel[] } = JSON.parse(readFileSync(join(ROOT, DASHBOARD), 'utf8'));
  const allPanels = panels.flatMap((panel) => [panel, ...(panel.panels ?? [])]);
  return allPanels.flatMap(({ title, targets = [] }) =>
    targets.map(({ expr }) => ({
      title,
      query: expr
        .replaceAll('$__rate_interval', '5s')
        .replaceAll('$reference', reference)
        .replaceAll('$copies', copies)
        .replaceAll(/\$\w+/g, '.*'),
    })),
  );
}

function readMissedDenialsQuery(reference?: string, copies?: string): string {
  const panels = readPanelQueries(reference, copies);
  const panel = panels.find(({ title }) => title === 'Missed denials');
  assert.ok(panel);
  return panel.query;
}

function readGuideQueries(): string[] {
  const blocks = readPage(GUIDE).blocks.filter(({ info }) => info === 'promql');
  return blocks.map(({ text }) => text);
}

describe(GUIDE, () => {
  const resources = new AsyncDisposableStack();
  const apps: RunningApp[] = [];
  let prometheus: Prometheus;
  let visitors = 0;

  before(async () => {
    const redis = resources.use(await startRedis());
    const etcd = resources.use(await startEtcd());
    const upstream = resources.use(await startUpstream((_, response) => void response.end()));
    const file = readRecipe('Add the copies', GUIDE).replace(/\$\{\w+\}/, 'a secret of the peers');

    while (apps.length < INSTANCES) {
      const config = configOf(withTenthOfRates(file), {
        'redis://10.0.0.20:6379': `${redis.url}, timeout: ${PATIENCE}`,
        'http://127.0.0.1:3000': upstream.url,
        'http://10.0.0.21:2379': etcd.endpoint,
        '0.0.0.0:7946': `127.0.0.1:${await freePort()}\n  timeout: 5s`,
      });
      apps.push(resources.use(await startInProcess({ ...config, trustedProxies: ['127.0.0.1'] })));
    }
    const targets = apps.map(({ adminPort }) => `127.0.0.1:${adminPort}`);
    prometheus = resources.use(await startPrometheus({ targets }));
  });
  after(() => resources.disposeAsync());

  /** Sends one request of a client to each instance, and returns the statuses. */
  function visit(address: string): Promise<number[]> {
    const headers = { 'X-Forwarded-For': address };
    return Promise.all(apps.map(async ({ port }) => (await request({ port, headers })).status));
  }

  /** Sends more traffic, and returns the label `sharing` of each series that a query finds. */
  async function strategiesIn(query: string): Promise<(string | undefined)[]> {
    visitors++;
    await visit(`198.18.${Math.floor(visitors / 256)}.${visitors % 256}`);
    const samples = await prometheus.query(query);
    return samples.map(({ metric }) => metric['sharing']);
  }

  function waitForSeries(query: string, expected: readonly string[]): Promise<true> {
    const hasAll = async (): Promise<boolean> => {
      const found = await strategiesIn(query);
      return expected.every((sharing) => found.includes(sharing));
    };
    return eventually(`${query} has ${expected.join(', ')}`, hasAll, POLLING);
  }

  /** Waits until each instance counts half of a limit, more than it has allowed on its own. */
  async function waitUntilShared(limit: string, address: string): Promise<void> {
    const path = `/v1/limits/${limit}/keys/${address}`;
    for (const { adminPort: port } of apps) {
      await eventually(path, async () => {
        const { counters } = (await request({ port, path })).json() as QuotaOfKey;
        return counters[0].remaining <= LIMIT_OF_COPIES / 2;
      });
    }
  }

  it('returns no NaN before there is traffic', async () => {
    const scraped = 'rate(sluice_decisions_total{limit="as-redis",result="allowed"}[5m])';
    await eventually(scraped, async () => (await prometheus.query(scraped)).length === INSTANCES);

    for (const query of [...readGuideQueries(), readMissedDenialsQuery()]) {
      const samples = await prometheus.query(query);
      assert.deepEqual(
        samples.filter(({ value }) => !Number.isFinite(value)),
        [],
        query,
      );
    }
  });

  it('measures the latency and messages of all five strategies', async () => {
    const [, latency, peerMessages, redisMessages] = readGuideQueries().map(
      (text) => `${text} > 0`,
    );
    assert.ok(latency && peerMessages && redisMessages);

    await waitForSeries(latency, STRATEGIES);
    await waitForSeries(peerMessages, COPIES);
    await eventually(redisMessages, async () => (await strategiesIn(redisMessages)).length === 1);
  });

  it('fills every panel of the dashboard, and decides with shared counts', async () => {
    // The missed denials need a client that exceeds the rate. A later test sends its requests.
    const panels = readPanelQueries().filter(({ title }) => title !== 'Missed denials');
    for (const { query } of panels) await waitForSeries(`(${query}) >= 0`, ['mesh', 'gossip']);

    const fallbacks = panels.find(({ title }) => title === 'Decided without the shared count');
    assert.ok(fallbacks);
    await waitForSeries(`(${fallbacks.query}) == 0`, STRATEGIES);
  });

  it('shows no missed denials while the reference denies nothing', async () => {
    const [guideQuery] = readGuideQueries();
    assert.ok(guideQuery);

    assert.deepEqual(await prometheus.query(guideQuery), []);
    assert.deepEqual(await prometheus.query(readMissedDenialsQuery()), []);
  });

  it('shows the missed denials of each copy, in the guide and on the dashboard', async () => {
    let sent = 0;
    for (; sent < LIMIT_OF_COPIES; sent += INSTANCES) await visit('192.0.2.8');
    for (const limit of ['as-mesh', 'as-gossip']) await waitUntilShared(limit, '192.0.2.8');
    for (; sent < LIMIT; sent += INSTANCES) await visit('192.0.2.8');
    const [guideQuery] = readGuideQueries();
    assert.ok(guideQuery);

    for (const query of [guideQuery, readMissedDenialsQuery()]) {
      await eventually(query, async () => {
        const samples = await prometheus.query(query);
        const missedBy = (sharing: string): number =>
          samples.find(({ metric }) => metric['sharing'] === sharing)?.value ?? Number.NaN;

        assert.ok(Math.abs(missedBy('redis')) < 0.001);
        // Of a client's 60 requests, Redis denies 50. `local` allows 20 of these.
        assert.ok(Math.abs(missedBy('local') - 0.4) < 0.01, `${missedBy('local')}`);
        for (const sharing of COPIES) assert.ok(missedBy(sharing) < missedBy('local'), sharing);
        return true;
      });
    }
  });

  it('shows no missed denials unless both the reference and its copies are selected', async () => {
    assert.deepEqual(await prometheus.query(readMissedDenialsQuery('', '')), []);
    assert.deepEqual(await prometheus.query(readMissedDenialsQuery('as-redis', '')), []);
    assert.deepEqual(await prometheus.query(readMissedDenialsQuery('', 'as-.*')), []);
  });

  it('still enforces exactly the limit', async () => {
    for (let sent = 0; sent < LIMIT; sent += INSTANCES) {
      assert.deepEqual(await visit('192.0.2.7'), [200, 200, 200]);
    }
    assert.deepEqual(await visit('192.0.2.7'), [429, 429, 429]);
  });
});
