/** The counts behind `sluice_leader_claims_total`: each claim counts once, under its own result. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { sleep } from '../../../../src/base/clock.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import { Leadership } from '../../../../src/extensions/peers/leaders/leadership.ts';
import type {
  ClaimAnswer,
  Report,
} from '../../../../src/extensions/peers/leaders/wire/messages.ts';
import { LeaderBench, PARTITION } from './protocol-bench.ts';

/** An instance sends its first claims this long after its start. */
const FIRST_TICK_MS = 100;

const LEADS_NOTHING: Report = {
  isStarting: false,
  mayLead: true,
  hasTakenOver: false,
  leading: [],
  claiming: [],
  unheard: [],
  reachesAll: true,
};

const FREE: ClaimAnswer = {
  result: 'free',
  term: undefined,
  createdAt: 0,
  claimant: undefined,
  hasCounters: false,
};

/** Starts an instance with one peer, and returns its statistics after the first round of claims. */
async function claimFromPeer(behavior: 'agrees' | 'refuses-one' | 'is-cut-off') {
  const bench = new LeaderBench(2);
  const { address, context, peerLink } = bench.at(0);
  const peer = bench.at(1);

  if (behavior === 'is-cut-off') peer.link = 'cut-off';
  peer.context.protocol.on('report', () => LEADS_NOTHING);
  peer.context.protocol.on('replicate', () => 'stored');
  peer.context.protocol.on('claim', (_from, { wanted }) =>
    wanted.map(({ partition }): ClaimAnswer => {
      const isRefused = behavior === 'refuses-one' && partition === PARTITION;
      return isRefused ? { result: 'refused', leader: peer.address } : FREE;
    }),
  );

  const leadership = new Leadership({
    ...context,
    link: peerLink,
    random: seededRandom(1),
    logger: silentLogger,
    onTakeover() {},
    runningPermits: () => undefined,
  });
  void leadership.start();
  await bench.wait(sleep(bench.clock, FIRST_TICK_MS));
  await bench.wait(Promise.resolve(leadership.claim(PARTITION)));
  await bench.settle();

  const { partitions, ranking } = context;
  const claimed = partitions.all.filter(({ number }) => ranking.of(number)[0] === address).length;
  return { claimed, claims: leadership.stats().claims };
}

it('counts a claim as won if the peer agrees', async () => {
  const { claimed, claims } = await claimFromPeer('agrees');

  assert.deepEqual(claims, { won: claimed, refused: 0, failed: 0 });
});

it('counts a claim as refused if the peer keeps the partition', async () => {
  const { claimed, claims } = await claimFromPeer('refuses-one');

  assert.deepEqual(claims, { won: claimed - 1, refused: 1, failed: 0 });
});

it('counts a claim as failed if the peer does not answer', async () => {
  const { claimed, claims } = await claimFromPeer('is-cut-off');

  assert.deepEqual(claims, { won: 0, refused: 0, failed: claimed });
});
