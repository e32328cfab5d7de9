/** Fleets whose instances all start at the same time, in the simulator. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PeerLink } from '../../../../src/extensions/peers/leaders/wire/peer-link.ts';
import type { History, HistoryEvent } from '../../../support/simulator/history.ts';
import { playHistory } from '../../../support/simulator/play-history.ts';

const LIMIT = 100;
const CLIENTS = 8;
const REQUESTS = 2_400;
/** The fleet sends at most this many claims for each of its instances. */
const CLAIMS_PER_INSTANCE = 100;

interface Fleet {
  readonly sharing: string;
  readonly instances: number;
  /** `swim`: the instances have to find each other. `fixed`: they know each other. */
  readonly membership: 'swim' | 'fixed';
  readonly seed: number;
}

/** Each client sends three times its limit, from the start of the fleet on, to all instances. */
function historyOf({ sharing, instances, membership, seed }: Fleet): History {
  const events: HistoryEvent[] = [];
  // The simulator runs the shipped membership only in histories with a disturbance.
  if (membership === 'swim') events.push({ at: 0, do: 'slow network', by: 0, ms: 1 });
  for (let i = 0; i < REQUESTS; i++) {
    const on = Math.floor(i / CLIENTS) % instances;
    events.push({ at: i, do: 'request', on, client: i % CLIENTS });
  }

  return {
    seed,
    instances,
    nodes: 0,
    delays: { minMs: 0.2, maxMs: 0.4, slowShare: 0.01, slowMs: 1 },
    peers: { settings: {}, loss: 0 },
    limits: { limit: { rate: `${LIMIT}/1h`, sharing } },
    events,
    restMs: 500,
  };
}

const FLEETS: readonly Fleet[] = ['random-leaders', 'leader'].flatMap((sharing) => [
  { sharing, instances: 32, membership: 'fixed', seed: 1 },
  { sharing, instances: 32, membership: 'swim', seed: 1 },
  { sharing, instances: 32, membership: 'swim', seed: 2 },
  { sharing, instances: 3, membership: 'swim', seed: 3 },
  { sharing, instances: 16, membership: 'swim', seed: 4 },
  { sharing, instances: 48, membership: 'swim', seed: 5 },
]);

describe('instances that start together need few claims, and allow exactly the limit', () => {
  for (const fleet of FLEETS) {
    const { sharing, instances, membership, seed } = fleet;
    it(`${sharing}, ${instances} instances, ${membership} membership, seed ${seed}`, async (t) => {
      const maxClaims = CLAIMS_PER_INSTANCE * instances;
      const { request } = PeerLink.prototype;
      let claims = 0;
      const countClaims: typeof request = function (this: PeerLink, to, kind, body) {
        if (kind === 'claim') claims++;
        return request.call(this, to, kind, body);
      };
      t.mock.method(PeerLink.prototype, 'request', countClaims);

      const { requests, problems } = await playHistory(historyOf(fleet));

      assert.deepEqual([...problems], []);
      assert.ok(claims > 0 && claims <= maxClaims, `${claims} claims`);
      assert.equal(requests.filter(({ fallbacks }) => fallbacks.size > 0).length, 0);
      const allowed = requests.filter(({ decision }) => decision && !decision.response);
      for (let client = 0; client < CLIENTS; client++) {
        assert.equal(allowed.filter((each) => each.client === client).length, LIMIT);
      }
    });
  }
});
