/** Counters of leaders survive a restart of all instances, with `data`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Policy } from '../../../../src/algorithms/policy.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import type { InstanceSharing } from '../../../../src/runtime/limiter/instance-sharing.ts';
import { check } from '../../../support/conformance/strategy.ts';
import { freePort } from '../../../support/machine/free-port.ts';
import { temporaryFolder } from '../../../support/machine/temporary-folder.ts';
import { createSharing } from '../../../support/peers/create-sharing.ts';
import { ENDLESS_MS } from '../../../support/time/endless-window.ts';
import { eventually } from '../../../support/time/eventually.ts';

const QUOTA: Policy = { algorithm: 'fixed-window', limit: 1_000, windowMs: ENDLESS_MS };

test('a quota survives restarts of all instances, and then of one', async () => {
  const directory = temporaryFolder('data');
  const ports = [await freePort(), await freePort()];
  const start = async (port: number): Promise<InstanceSharing> => {
    const address = { host: '127.0.0.1', port };
    const peers = {
      listen: `127.0.0.1:${port}`,
      timeout: '500ms',
      discovery: { hosts: ports.map((p) => `127.0.0.1:${p}`) },
    };
    const sharing = await createSharing(peers, address, { dataDirectory: directory });
    await sharing.start(['random-leaders']);
    return sharing;
  };
  const strategyOf = (sharing: InstanceSharing) => {
    const strategy = sharing.strategies.get('random-leaders');
    assert.ok(strategy);
    return strategy;
  };
  const checks = Array.from({ length: 50 }, (_, i) =>
    check(QUOTA, { counter: `quota:f:${i}`, cost: 300 }),
  );
  const shows = async (sharing: InstanceSharing, expected: readonly number[]): Promise<void> => {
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
    assert.equal((await strategyOf(instances[0] as InstanceSharing).reserve([c])).allowed, true);
  // Some were charged while instances still claimed their partitions.
  await shows(instances[1] as InstanceSharing, expected);
  await Promise.all(instances.map((instance) => instance.close()));
  instances = await Promise.all(ports.map(start));
  for (const instance of instances) await shows(instance, expected);

  const [first, second] = instances as [InstanceSharing, InstanceSharing];
  await first.close();
  await strategyOf(second).reset(checks[0] as never);
  instances = [await start(ports[0] as number), second];
  // The file of the first instance is older than the reset.
  await shows(second, [1_000, ...expected.slice(1)]);
  await Promise.all(instances.map((instance) => instance.close()));
});

test('the last instance warns of its lasting counters, unless it saves them', async () => {
  const directory = temporaryFolder('data');
  const warningsWith = async (dataDirectory: string | undefined): Promise<readonly unknown[]> => {
    const counts: unknown[] = [];
    const warn = (fields: object): void => {
      if ('counters' in fields) counts.push(fields.counters);
    };
    const address = { host: '127.0.0.1', port: await freePort() };
    const listen = `127.0.0.1:${address.port}`;
    const peers = { listen, timeout: '500ms', discovery: { hosts: [listen] } };
    const logger = { ...silentLogger, warn };
    const sharing = await createSharing(peers, address, { dataDirectory, logger });
    await sharing.start(['random-leaders']);
    await sharing.strategies
      .get('random-leaders')
      ?.reserve([
        check(QUOTA, { counter: 'quota:f:client' }),
        check({ ...QUOTA, windowMs: 10_000 }, { counter: 'burst:f:client' }),
      ]);
    await sharing.close();
    return counts;
  };

  assert.deepEqual(await Promise.all([undefined, directory].map(warningsWith)), [[1], []]);
});
