/**
 * An instance that is paused, as by a CPU quota, does not take a healthy Redis for a failed one.
 * The test needs an idle machine, because Redis must reply within a short, real timeout.
 */
import assert from 'node:assert/strict';
import { Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';

const TIMEOUT_MS = 250;
const PAUSE_MS = 600;

type Moment = 'before' | 'after';

/** Stops this thread once, at the next write of a call about a counter. */
function pauseAtNextCall(t: TestContext, moment: Moment): { readonly hasPaused: boolean } {
  const state = { hasPaused: false };
  const pause = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, PAUSE_MS);
  const { write } = Socket.prototype;

  t.mock.method(Socket.prototype, 'write', function (this: Socket, ...args: unknown[]) {
    const isCall = !state.hasPaused && String(args[0]).includes('sluice:c:');
    state.hasPaused ||= isCall;
    if (isCall && moment === 'before') pause();
    const isFlushed: boolean = Reflect.apply(write, this, args);
    if (isCall && moment === 'after') pause();
    return isFlushed;
  });
  return state;
}

describe('an instance that is paused for longer than redis.timeout', () => {
  for (const path of ['/', '/usage']) {
    for (const moment of ['before', 'after'] as const) {
      it(`answers ${path} if the pause comes ${moment} the write to Redis`, async (t) => {
        await using redis = await startRedis();
        await using app = await startInProcess({
          redis: { url: redis.url, timeout: `${TIMEOUT_MS}ms` },
          routes: [
            { match: { path: '/usage' }, usage: ['quota'] },
            { respond: { status: 200 }, limits: ['quota'] },
          ],
          limits: { quota: { key: 'ip', rate: '1000/1h', onFailure: 'deny' } },
        });
        const status = async () => (await request({ port: app.port, path })).status;
        await eventually('Redis answers', async () => (await status()) === 200);

        const pause = pauseAtNextCall(t, moment);
        assert.equal(await status(), 200);
        assert.ok(pause.hasPaused);
      });
    }
  }
});
