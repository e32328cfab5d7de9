/** The wait for a replica on a network that loses some calls. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { StoreError } from '../../src/base/errors.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { waitForReplica } from '../../src/redis/replica-wait.ts';

const WRITE = { key: 'ids', member: 'b:key', score: 7 };
const CONFIRMED = ['7', 'slave0:port=1,offset=9\nmaster_replid:a\nmaster_repl_offset:9'];

/** Waits with a Redis whose first calls time out, and resolves with the result or its message. */
async function waitAfter(timeouts: number, reply: string[]) {
  const clock = new VirtualClock();
  let calls = 0;
  const run = async () => {
    if (calls++ < timeouts) throw new StoreError('SLUICE_STORE_TIMEOUT', 'no reply');
    return reply;
  };

  let result: boolean | string | undefined;
  void waitForReplica({ run }, clock, WRITE)
    .catch((error: Error) => error.message)
    .then((each) => {
      result = each;
    });
  while (result === undefined) {
    await nextIteration();
    clock.advance(50);
  }
  return { result, calls };
}

it('a call that times out does not end the wait', async () => {
  assert.deepEqual(await waitAfter(2, CONFIRMED), { result: true, calls: 3 });
  assert.deepEqual(await waitAfter(1, ['7', '']), { result: false, calls: 2 });
});

it('fails if Redis stays silent, and immediately if it has lost the write', async () => {
  assert.match(String((await waitAfter(Infinity, CONFIRMED)).result), /no reply/);
  const { result, calls } = await waitAfter(0, ['0', '']);
  assert.match(String(result), /has lost it/);
  assert.equal(calls, 1);
});
