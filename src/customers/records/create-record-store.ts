/** Chooses the store through which an instance shares its records. */
import type { Clock } from '../../core/clock.ts';
import type { Random } from '../../core/random.ts';
import type { InstanceSharing } from '../../sharing/instance-sharing.ts';
import { PeerRecordStore } from './peer-record-store.ts';
import type { RecordStore } from './record-store.ts';
import { MemoryRecordStore } from './record-store.ts';
import { RedisRecordStore } from './redis-record-store.ts';

/** Creates a store in Redis if there is one, otherwise among the peers, otherwise in memory. */
export function createRecordStore(
  { redis, peers }: Pick<InstanceSharing, 'redis' | 'peers'>,
  clock: Clock,
  random: Random,
): RecordStore {
  if (redis !== undefined) {
    const { runner, keys, heartbeat } = redis;
    return new RedisRecordStore({ clock, random, runner, keys, heartbeat });
  }
  if (peers !== undefined) {
    const channel = peers.channel('records');
    return new PeerRecordStore({ clock, random, channel, membership: peers.membership });
  }
  return new MemoryRecordStore(clock);
}
