/** Creates the sharing strategies of an instance with peers, for tests with real sockets. */
import assert from 'node:assert/strict';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { Address } from '../../../src/config/config.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import type { InstanceSharingOptions } from '../../../src/runtime/limiter/instance-sharing.ts';
import {
  InstanceSharing,
  loadSharingModules,
} from '../../../src/runtime/limiter/instance-sharing.ts';
import { errorLogOf } from '../stand-ins/error-log.ts';

/**
 * @param peers the `peers` block of the configuration
 * @param address the address that the instance takes as its own
 */
export async function createSharing(
  peers: object,
  address: Address,
  options: Partial<InstanceSharingOptions>,
): Promise<InstanceSharing> {
  const loaded = loadConfig(JSON.stringify({ peers, routes: [{ respond: {} }] }), 'f', {});
  assert.ok('config' in loaded);
  const modules = await loadSharingModules(loaded.config, false, systemClock);
  assert.ok(modules.peers);

  const defaults: InstanceSharingOptions = {
    clock: systemClock,
    random: systemRandom,
    telemetry: silentTelemetry,
    logger: silentLogger,
    errors: errorLogOf(options.logger ?? silentLogger),
    instance: `instance-${address.port}`,
    counterBytes: 1e8,
    dataDirectory: undefined,
  };
  const withAddress = {
    ...modules,
    peers: { ...modules.peers, setup: { ...modules.peers.setup, address } },
  };
  return new InstanceSharing(loaded.config, { ...defaults, ...options }, withAddress);
}
