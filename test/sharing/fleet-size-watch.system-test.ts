/** Tests the warning in the log about a fleet that is too large for a sharing strategy. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLogger } from '../../src/base/logger.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import type { SharingName } from '../../src/base/vocabulary/sharings.ts';
import { FleetSizeWatch } from '../../src/sharing/fleet-size-watch.ts';
import { freePort } from '../support/machine/free-port.ts';
import { createSharing } from '../support/peers/create-sharing.ts';
import { eventually } from '../support/time/eventually.ts';

test('warns once each time that the fleet outgrows a strategy in use', () => {
  const clock = new VirtualClock();
  const warnings: string[] = [];
  let fleet = { instances: 1, used: [] as SharingName[] };
  const watch = new FleetSizeWatch({
    clock,
    logger: { ...silentLogger, warn: (_, message) => warnings.push(message) },
    used: () => fleet.used,
    instancesOf: () => fleet.instances,
  });
  function warningsAt(instances: number, ...used: SharingName[]): readonly string[] {
    fleet = { instances, used };
    clock.advance(60_000);
    return warnings.splice(0);
  }
  const mesh = 'the fleet has outgrown sharing: mesh';
  const redis = 'the fleet has outgrown sharing: redis';

  watch.start();
  assert.deepEqual(warningsAt(32, 'mesh'), []);
  assert.deepEqual(warningsAt(33, 'mesh', 'gossip'), [mesh]);
  assert.deepEqual(warningsAt(50, 'mesh'), []);
  assert.deepEqual(warningsAt(30, 'mesh'), []);
  assert.deepEqual(warningsAt(40, 'mesh'), [mesh]);
  assert.deepEqual(warningsAt(10_000, 'local', 'redis'), []);
  assert.deepEqual(warningsAt(10_001, 'local', 'redis', 'mesh'), [redis, mesh]);

  watch.stop();
  assert.deepEqual(warningsAt(10_001, 'gossip'), []);
});

test('an instance warns when its 32nd peer joins a mesh', async (t) => {
  const warnings: object[] = [];
  const logger = {
    ...silentLogger,
    warn(fields: object, message: string): void {
      if (message.includes('outgrown')) warnings.push(fields);
    },
  };

  const hosts: string[] = [];
  for (let i = 0; i < 33; i++) {
    const address = { host: '127.0.0.1', port: await freePort() };
    const listen = `${address.host}:${address.port}`;
    const isFirst = hosts.length === 0;
    if (isFirst) hosts.push(listen);

    const peers = { listen, advertise: listen, discovery: { hosts } };
    const sharing = await createSharing(peers, address, isFirst ? { logger } : {});
    t.after(() => sharing.close());
    await sharing.start(isFirst ? ['mesh'] : []);
  }

  await eventually('the warning is logged', () => warnings.length > 0);
  assert.partialDeepStrictEqual(warnings, [{ sharing: 'mesh', instances: 33 }]);
  assert.match(JSON.stringify(warnings), /use sharing: gossip.*docs\/guides\/size-a-fleet\.md/);
});
