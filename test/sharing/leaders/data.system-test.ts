/** Counters of leaders survive a restart of all instances, with `data`. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { Policy } from '../../../src/algorithms/algorithm.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { systemClock } from '../../../src/core/clock.ts';
import { silentLogger } from '../../../src/core/logger.ts';
import { systemRandom } from '../../../src/core/random.ts';
import { silentTelemetry } from '../../../src/core/telemetry.ts';
import { CounterMemory } from '../../../src/sharing/counter-map.ts';
import { PeerSharing } from '../../../src/sharing/peers/peer-sharing.ts';
import { check } from '../../conformance/strategy.ts';
import { eventually } from '../../support/eventually.ts';
import { freePort } from '../../support/free-port.ts';

const DAILY: Policy = { algorithm: 'fixed-window', limit: 1_000, windowMs: 86_400_000 };

test('a daily quota survives a restart of all instances, and a later one of a single instance', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'sluice-data-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const ports = [await freePort(), await freePort()];
  const start = async (port: number): Promise<PeerSharing> => {
    const address = { host: '127.0.0.1', port };
    const peers = {
      listen: `127.0.0.1:${port}`,
      timeout: '500ms',
      discovery: { hosts: ports.map((p) => `127.0.0.1:${p}`) },
    };
    const loaded = loadConfig(JSON.stringify({ peers, routes: [{ respond: {} }] }), 'f', {});
    assert.ok('config' in loaded && loaded.config.peers);
    const sharing = new PeerSharing(loaded.config.peers, {
      ...{
        address,
        clock: systemClock,
        random: systemRandom,
        telemetry: silentTelemetry,
        logger: silentLogger,
      },
      ...{
        data: directory,
        etcd: undefined,
        redisRegistry: undefined,
        records: undefined,
        top: () => undefined,
      },
      ...{ maxKeys: 10_000, memory: new CounterMemory(1e8), startedAt: systemClock.now() },
    });
    await sharing.start(['random-leaders']);
    return sharing;
  };
  const strategyOf = (sharing: PeerSharing) => {
    const strategy = sharing.strategies.get('random-leaders');
    assert.ok(strategy);
    return strategy;
  };
  const checks = Array.from({ length: 50 }, (_, i) =>
    check(DAILY, { counter: `daily:f:${i}`, cost: 300 }),
  );
  const shows = async (sharing: PeerSharing, expected: readonly number[]): Promise<void> => {
    let remaining: readonly number[] = [];
    const peek = async (): Promise<boolean> => {
      remaining = await Promise.all(
        checks.map(async (c) => (await strategyOf(sharing).peek(c)).remaining),
      );
      return remaining.join() === expected.join();
    };
    await eventually('the counters are as expected', peek).catch(() =>
      assert.deepEqual(remaining, expected),
    );
  };
  const expected = checks.map(() => 700);

  let instances = await Promise.all(ports.map(start));
  for (const c of checks)
    assert.equal((await strategyOf(instances[0] as PeerSharing).reserve([c])).allowed, true);
  // Some were charged while instances still claimed their partitions.
  await shows(instances[1] as PeerSharing, expected);
  await Promise.all(instances.map((instance) => instance.stop()));
  instances = await Promise.all(ports.map(start));
  for (const instance of instances) await shows(instance, expected);

  const [first, second] = instances as [PeerSharing, PeerSharing];
  await first.stop();
  await strategyOf(second).reset(checks[0] as never);
  instances = [await start(ports[0] as number), second];
  // The file of the first instance is older than the reset.
  await shows(second, [1_000, ...expected.slice(1)]);
  await Promise.all(instances.map((instance) => instance.stop()));
});
