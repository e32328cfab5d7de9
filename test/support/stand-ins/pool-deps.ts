/** What a pool of connections needs in a test that has no gateway. */
import type { Clock } from '../../../src/base/clock.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { ConnectionSharing } from '../../../src/proxy/upstreams/connection-sharing.ts';
import type { PoolDeps } from '../../../src/proxy/upstreams/fair-shares.ts';
import { ServerQueues } from '../../../src/proxy/upstreams/server-queues.ts';
import { StreamLimits } from '../../../src/proxy/upstreams/stream-limits.ts';
import { SERVER } from '../instances/proxy.ts';
import { failOnBug } from './error-log.ts';

/** Returns the dependencies of a pool that logs nothing, and fails the test after a bug. */
export function poolDeps(clock: Clock = systemClock): PoolDeps {
  return {
    clock,
    errors: failOnBug,
    streams: new StreamLimits(SERVER),
    queues: new ServerQueues(),
    sharing: new ConnectionSharing(clock),
    onSharingPaused: () => {},
    onFull: () => {},
    onSilentCloses: () => {},
  };
}
