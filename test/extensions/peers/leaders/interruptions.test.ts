/** Fencing: an instance that its peers may have replaced stops deciding before its next check. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { silentLogger } from '../../../../src/base/logger.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import { Leadership } from '../../../../src/extensions/peers/leaders/leadership.ts';
import { LeaderBench, PARTITION } from './protocol-bench.ts';

/** A suspension of the machine for this long, which only the wall clock shows, ends leadership. */
const PAUSE_MS = 1_000;

/** Starts the only instance of a fleet, which then leads all partitions. */
async function startLeader() {
  const bench = new LeaderBench(1);
  const { context, peerLink } = bench.at(0);
  const candidates = { ...context.candidates };
  const leadership = new Leadership({
    ...context,
    candidates,
    link: peerLink,
    random: seededRandom(1),
    logger: silentLogger,
    onTakeover() {},
    runningPermits: () => undefined,
  });
  await bench.wait(leadership.start());
  assert.equal(leadership.leads(PARTITION), true);
  return { bench, candidates, leadership };
}

it('a leader stops deciding when its registration has ended', async () => {
  const { candidates, leadership } = await startLeader();
  candidates.mayLead = false;

  assert.equal(leadership.leads(PARTITION), false);
});

it('a leader decides after a suspension only when it has claimed the partition again', async () => {
  const { bench, leadership } = await startLeader();
  bench.clock.stepWall(PAUSE_MS);
  assert.equal(leadership.leads(PARTITION), false);

  await leadership.claim(PARTITION);
  assert.equal(leadership.leads(PARTITION), true);
});

it('a claim that was suspended fails, because its answers are out of date', async () => {
  const { bench, leadership } = await startLeader();
  bench.clock.stepWall(PAUSE_MS);
  assert.equal(leadership.leads(PARTITION), false);

  const claimed = leadership.claim(PARTITION);
  bench.clock.stepWall(PAUSE_MS);
  await claimed;
  assert.equal(leadership.leads(PARTITION), false);
});
