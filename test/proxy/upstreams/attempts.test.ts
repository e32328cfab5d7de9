/** Tests that a request that moves to another server does not affect the health of the first. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { silentLogger } from '../../../src/base/logger.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import { Attempts } from '../../../src/proxy/upstreams/attempts.ts';
import { Upstream } from '../../../src/proxy/upstreams/upstream.ts';
import { facts } from '../../support/instances/limiter.ts';
import { UPSTREAM } from '../../support/instances/proxy.ts';
import { poolDeps } from '../../support/stand-ins/pool-deps.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';

const EJECT_FOR_MS = 1_000;

/** Returns the attempts of a request to an upstream with two servers. Nothing is sent. */
async function prepare(t: TestContext): Promise<{ upstream: Upstream; attempts: Attempts }> {
  const servers = [await startUpstream(), await startUpstream()];
  for (const server of servers) t.after(() => server.close());
  const options = {
    ...UPSTREAM,
    name: 'main',
    servers: servers.map(({ url }) => url),
    ejectAfter: 1,
    ejectForMs: EJECT_FOR_MS,
  };
  const deps = { ...poolDeps(), random: seededRandom(1), logger: silentLogger };
  const upstream = new Upstream(options, 56, deps, undefined);
  t.after(() => {
    for (const entry of upstream.entries) entry.close();
  });
  const context = { ...deps, telemetry: silentTelemetry };
  return { upstream, attempts: new Attempts(upstream, context, undefined, facts(), 'client') };
}

test('a server does not count as silent because of a request that has moved away', async (t) => {
  const { attempts } = await prepare(t);
  const first = attempts.next(0, false, false);
  assert.ok(first);
  first.health.asked(0);
  assert.notEqual(attempts.move(10) ?? first, first);

  first.health.sent(60_000);
  assert.equal(first.health.isSilent(60_000), false);
});

test('an ejected server gets another probe if its probe has moved away', async (t) => {
  const { upstream, attempts } = await prepare(t);
  for (const { servers } of upstream.entries) servers[0]?.health.failed(0, true);
  const first = attempts.next(EJECT_FOR_MS, false, false);
  assert.ok(first);
  assert.equal(first.health.isAvailable(EJECT_FOR_MS, true), false);

  assert.notEqual(attempts.move(EJECT_FOR_MS + 10) ?? first, first);
  assert.equal(first.health.isAvailable(EJECT_FOR_MS + 10, true), true);
});
