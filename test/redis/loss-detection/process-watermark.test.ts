/** Renewals that run in another order than their replies are handled, with the shipped script. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { lossStatusOf } from '../../../src/redis/loss-detection/loss-status.ts';
import { ProcessWatermark } from '../../../src/redis/loss-detection/process-watermark.ts';
import { loadScript } from '../../../src/redis/lua-script.ts';
import { KEYS, WatermarkedRedis } from '../../support/stand-ins/watermarked-redis.ts';

const SCRIPT = loadScript('watermark');
const STEP_MS = 10;
/**
 * The steps of the clock of Redis. After the second one, each renewal adds 1 ms to the watermark.
 */
const CLOCKS = { 'a steady clock': 0, 'a clock that was set back': -3_600_000 };

/** Returns a process whose watermark is confirmed, and the start of each loss that it reports. */
function confirmedWatermark() {
  const redis = new WatermarkedRedis();
  const { clock, data } = redis;
  const watermark = new ProcessWatermark(KEYS.fleetWatermarks, {
    clock,
    process: 'a',
    timeoutMs: 250,
  });
  const losses: number[] = [];

  /** Sends a renewal. The test decides when it runs, and when its reply is handled. */
  const send = () => {
    const call = watermark.nextCall(redis.node, (evidence) => {
      const status = lossStatusOf(evidence);
      if (status.kind === 'lost') losses.push(status.since);
    });
    let reply: unknown;
    const run = (): void => {
      clock.advance(STEP_MS);
      reply = data.run(SCRIPT, call.keys, call.args);
    };
    return { run, reply: () => call.onReply(reply) };
  };
  const renew = (call = send()): void => {
    call.run();
    call.reply();
  };

  renew();
  const watermarkAt = clock.now();
  const rollBack = (): void => {
    data.delete();
    const source = "return redis.call('ZADD', KEYS[1], ARGV[1], 'a')";
    data.run({ ...SCRIPT, source, sha: 'restore' }, [watermark.key], [watermarkAt]);
  };
  return { redis, send, renew, rollBack, watermarkAt, losses };
}

function permutationsOf(items: readonly number[]): number[][] {
  if (items.length === 0) return [[]];
  return items.flatMap((first) =>
    permutationsOf(items.filter((item) => item !== first)).map((rest) => [first, ...rest]),
  );
}

for (const [name, stepMs] of Object.entries(CLOCKS)) {
  describe(`overlapping renewals, with ${name}`, () => {
    it('show no loss in any order of calls and replies, and the next loss is found', () => {
      const orders = permutationsOf([0, 1, 2, 3]);
      for (const runs of orders) {
        for (const replies of orders) {
          const { redis, send, renew, losses } = confirmedWatermark();
          redis.clock.stepWall(stepMs);
          const calls = runs.map(() => send());
          for (const index of runs) calls[index]?.run();
          for (const index of replies) calls[index]?.reply();
          renew();
          assert.deepEqual(losses, [], `run as ${runs}, handled as ${replies}`);

          redis.data.delete();
          renew();
          assert.deepEqual(losses, [0]);
        }
      }
    });

    it('show no loss if the slot moves between them', () => {
      const { redis, send, renew, losses } = confirmedWatermark();
      redis.clock.stepWall(stepMs);
      const [redirected, heartbeat] = [send(), send()];
      heartbeat.run();
      redis.promoteReplica();
      renew(redirected);
      heartbeat.reply();
      renew();
      assert.deepEqual(losses, []);
    });

    it('show a rollback between them at once, with its start', () => {
      const { redis, send, renew, rollBack, watermarkAt, losses } = confirmedWatermark();
      const [first, second] = [send(), send()];
      renew(first);
      rollBack();
      redis.clock.stepWall(stepMs);
      renew(second);
      assert.deepEqual(losses, [watermarkAt]);
    });

    it('show a rollback that only the overtaken reply has seen', () => {
      const { redis, send, renew, rollBack, watermarkAt, losses } = confirmedWatermark();
      const [first, redirected, heartbeat] = [send(), send(), send()];
      renew(first);
      rollBack();
      heartbeat.run();
      redis.clock.stepWall(stepMs);
      renew(redirected);
      heartbeat.reply();
      assert.deepEqual(losses, [watermarkAt]);
    });

    it('show a rollback even if its reply equals that of an overtaken call', () => {
      const { redis, send, renew, rollBack, losses } = confirmedWatermark();
      const [unanswered, first, second] = [send(), send(), send()];
      unanswered.run();
      renew(first);
      rollBack();
      redis.clock.stepWall(stepMs);
      renew(second);
      renew();
      assert.equal(losses.length, 1);
    });
  });
}
