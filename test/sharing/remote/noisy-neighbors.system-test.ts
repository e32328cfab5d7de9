/** Requests that a client's own limit denies take nothing from a limit that others share. */
import assert from 'node:assert/strict';
import { after, afterEach, before, describe, it } from 'node:test';
import { metric } from '../../support/instances/metrics.ts';
import { eventually } from '../../support/time/eventually.ts';
import { Bursts, countStatuses, times } from './bursts.ts';
import type { PairWithStore } from './fleets.ts';
import { STORES, startPairWithStore, untilUsed } from './fleets.ts';

const OWN = 2;
const FLOOD = 40;
const QUIET_CLIENTS = Array.from({ length: 8 }, (_, index) => `quiet-${index}`);
/** The shared limit has room for what the own limits allow, and for nothing more. */
const SHARED = OWN + QUIET_CLIENTS.length;

/** The team of each customer. */
const TEAMS = {
  member: 'mixed',
  ...Object.fromEntries(QUIET_CLIENTS.map((client) => [`mate-of-${client}`, 'mixed'])),
  ann: 'noisy',
  bob: 'noisy',
  ...Object.fromEntries(QUIET_CLIENTS.map((client) => [client, `team-of-${client}`])),
};

interface Neighborhood {
  readonly title: string;
  /** The keys of the two limits. */
  readonly own: string;
  readonly shared: string;
  readonly noisy: readonly string[];
  readonly quiet: readonly string[];
}

const TENANTS = { title: 'a noisy tenant', noisy: ['ann'], quiet: QUIET_CLIENTS };
const NEIGHBORHOODS: readonly Neighborhood[] = [
  { ...TENANTS, own: 'header:x-key', shared: 'global' },
  { ...TENANTS, own: 'header:x-key', shared: 'route' },
  { ...TENANTS, own: 'header:x-key', shared: 'host' },
  // Each request has `x-key`, and none has `x-project`.
  { ...TENANTS, own: 'header:x-key|global', shared: 'global' },
  { ...TENANTS, own: 'header:x-key', shared: 'header:x-project|global' },
  // Only the numbers show that all clients belong to the organization in the query.
  { ...TENANTS, own: 'header:x-key', shared: 'query:org' },
  {
    title: 'a noisy team',
    own: 'customer:team',
    shared: 'global',
    noisy: ['ann', 'bob'],
    quiet: QUIET_CLIENTS,
  },
  {
    title: 'a noisy member of a team',
    own: 'header:x-key',
    shared: 'customer:team',
    noisy: ['member'],
    quiet: QUIET_CLIENTS.map((client) => `mate-of-${client}`),
  },
];

function rateOf(key: string, units: number): object {
  return { key, rate: `${units}/1d`, onFailure: 'deny' };
}

function permitsOf(key: string, max: number): object {
  return { key, algorithm: 'concurrency', max, onFailure: 'deny' };
}

const CASES = Object.entries({ rates: rateOf, permits: permitsOf }).flatMap(([kind, limitOf]) =>
  NEIGHBORHOODS.map((each, index) => ({ ...each, kind, limitOf, name: `${kind}-${index}` })),
);

/**
 * Pairs of a lower limit for `x-key` and a higher limit for another key. Two requests of different
 * clients fill the higher limit.
 */
const PAIRS = [
  { title: 'a user and an organization', steps: 2, higher: {} },
  { title: 'an API key and an address', steps: 1, higher: { key: 'ip' } },
  { title: 'an API key and a fallback address', steps: 1, higher: { key: 'header:x-org|ip' } },
  { title: 'different units', steps: 1, higher: { rate: '20/1d', cost: 10 } },
  { title: 'a lower limit with a longer window', steps: 1, higher: { rate: '2/1h' } },
].map((pair, index) => ({ ...pair, name: `pair-${index}` }));

const LIMITS = {
  ...Object.fromEntries(
    PAIRS.flatMap(({ name, higher }) => [
      [`${name}-own`, rateOf('header:x-key', 1)],
      [`${name}-shared`, { ...rateOf('query:org', 2), ...higher }],
    ]),
  ),
  ...Object.fromEntries(
    CASES.flatMap(({ name, own, shared, limitOf }) => [
      [`${name}-own`, limitOf(own, OWN)],
      [`${name}-shared`, limitOf(shared, SHARED)],
    ]),
  ),
  units: { ...rateOf('header:x-key', OWN), rate: [`${OWN}/1d`, `${2 * OWN}/7d`] },
  permits: permitsOf('header:x-key', OWN),
  single: permitsOf('global', 1),
};

const ROUTES = [
  ...[...CASES, ...PAIRS].map(({ name }) => ({
    path: `/${name}`,
    limits: [`${name}-shared`, `${name}-own`],
  })),
  { path: '/single', limits: ['units', 'permits', 'single'] },
].map(({ path, limits }) => ({ name: path.slice(1), match: { path }, upstream: 'app', limits }));

/** Creates the customers, and waits until all instances know them. */
async function createTeams({ apps }: PairWithStore): Promise<void> {
  const customers = Object.fromEntries(Object.entries(TEAMS).map(([id, team]) => [id, { team }]));
  const response = await fetch(`${apps[0].adminUrl}/v1/customers`, {
    method: 'PUT',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ customers }),
  });
  assert.equal(response.status, 200, await response.text());

  for (const { adminUrl } of apps) {
    for (const id of Object.keys(customers)) {
      const isKnown = async (): Promise<boolean> =>
        (await fetch(`${adminUrl}/v1/customers/${id}`)).ok;
      await eventually(`the instance knows ${id}`, isKnown);
    }
  }
}

for (const store of STORES) {
  describe(`a shared limit with ${store}`, () => {
    const started = new AsyncDisposableStack();
    let bursts: Bursts;
    let fleet: PairWithStore;
    before(async () => {
      bursts = started.use(await Bursts.start());
      const { upstreams } = bursts;
      const config = { customers: 'header:x-key', upstreams, routes: ROUTES, limits: LIMITS };
      fleet = started.use(await startPairWithStore(store, config));
      await createTeams(fleet);
    });
    afterEach(() => bursts.finish());
    after(() => started.disposeAsync());

    for (const { name, title, kind, own, shared, noisy, quiet } of CASES) {
      it(`serves quiet clients beside ${title}: ${kind} by ${own} and ${shared}`, async () => {
        const path = `/${name}?org=acme`;
        const flood = noisy.flatMap((key) => times(FLOOD / noisy.length, { path, key }));
        const quietRequests = quiet.map((key) => ({ path, key }));

        const outcomes = await bursts.send(fleet.apps, [...flood, ...quietRequests]);

        assert.deepEqual(countStatuses(outcomes.slice(FLOOD)), { 200: quiet.length });
        assert.deepEqual(countStatuses(outcomes.slice(0, FLOOD)), { 200: OWN, 429: FLOOD - OWN });
        // This request shows that the shared limit applies.
        const late = await bursts.send(fleet.apps, quietRequests.slice(0, 1));
        assert.deepEqual(countStatuses(late), { 429: 1 });
      });
    }

    for (const pair of PAIRS) {
      const steps = store === 'one Redis' ? 1 : pair.steps;
      it(`takes ${steps === 1 ? 'one step' : 'two steps'} for ${pair.title}`, async () => {
        const [first, second] = fleet.apps;
        const ann = { path: `/${pair.name}?org=acme`, key: 'ann' };
        const filling = await bursts.send([first], [ann, { ...ann, key: 'bob' }]);
        assert.deepEqual(countStatuses(filling), { 200: 2 });

        // The second instance knows neither counter. Both deny if it asks them at the same time.
        assert.deepEqual(countStatuses(await bursts.send([second], [ann])), { 429: 1 });

        const denials = new RegExp(`^sluice_decisions_total.*limit="${pair.name}-.*"denied"`);
        assert.equal(await metric(second.adminUrl, denials), steps === 1 ? 2 : 1);
      });
    }

    it('returns the units and permits of a client whose request it denies', async () => {
      const [first, second] = fleet.apps;
      const path = '/single';
      assert.deepEqual(countStatuses(await bursts.send([first], [{ path, key: 'ann' }])), {
        200: 1,
      });

      // The second instance has not seen the shared counter, so it must ask the store.
      const denied = await bursts.send([second], times(OWN, { path, key: 'bob' }));

      assert.deepEqual(countStatuses(denied), { 429: OWN });
      await untilUsed(second, 'bob', { units: [0, 0], permits: [0] });
      await untilUsed(second, 'ann', { units: [1, 1], permits: [1] });
    });
  });
}
