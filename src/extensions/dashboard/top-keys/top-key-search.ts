/** Lets the search of the admin API find the keys that the dashboard and `sluice top` list. */
import type { TopKeySearch } from '../../../accounts/search/client-search.ts';
import type { DashboardDeps } from '../dashboard-deps.ts';
import { topKeysShownAs } from '../routes/top-routes.ts';
import type { FleetView } from '../snapshot/fleet-view.ts';
import type { TopSummary } from './top-summary.ts';

/** @param fleetView what the dashboard knows about the other instances, if there can be any */
export function topKeySearch(deps: DashboardDeps, fleetView: FleetView | undefined): TopKeySearch {
  return {
    shownAs: (text, limit) => topKeysShownAs(text, limit, deps),
    async withHash(prefix) {
      const fleet = await fleetView?.read();
      return (limit) =>
        [...keysOf(deps.top(limit)), ...keysOf(fleet?.tops.get(limit))].filter((key) =>
          key.includes(prefix),
        );
    },
  };
}

function keysOf(top: TopSummary | undefined): string[] {
  const lists = [top?.requested, top?.denied, top?.used, top?.upstreamMs];
  return lists.flatMap((list) => list?.keys ?? []).map(({ key }) => key);
}
