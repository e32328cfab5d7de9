/** Plays the start and the growth of a fleet with leaders in the simulator. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { checkFleet } from '../../../support/simulator/check-fleet.ts';
import { isAllowed } from '../../../support/simulator/check-quota.ts';
import { FLEET_QUOTA, fleetHistory } from '../../../support/simulator/draw-fleet.ts';
import { playHistory } from '../../../support/simulator/play-history.ts';

/** The fleet sends at most this many claims for each of its instances. */
const CLAIMS_PER_INSTANCE = 100;

/**
 * Adds a test for each strategy with leaders: `first` instances start together, and grow to
 * `instances`, while clients send requests.
 */
export function testFleet(first: number, instances = first): void {
  const size =
    first === instances ? `${first} instances` : `from ${first} to ${instances} instances`;
  for (const sharing of ['random-leaders', 'leader']) {
    it(`${sharing}, ${size}`, async (t) => {
      const history = fleetHistory({ seed: 1, sharing, onFailure: 'deny', first, instances });
      const played = await playHistory(history);

      assert.deepEqual(checkFleet(history, played), []);
      assert.equal(played.reports.length, instances);
      for (const [client, requests] of Map.groupBy(played.requests, (each) => each.client)) {
        assert.equal(requests.filter(isAllowed).length, FLEET_QUOTA, `client ${client}`);
      }

      const claims = (played.network?.claims ?? 0) / instances;
      t.diagnostic(`${claims.toFixed(1)} claims for each instance`);
      assert.ok(claims > 0 && claims <= CLAIMS_PER_INSTANCE, `${claims} claims for each instance`);
    });
  }
}
