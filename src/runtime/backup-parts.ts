/** Lists the kinds of data that a backup of an instance contains. */
import type { Clock } from '../base/clock.ts';
import type { InstanceLimiter } from './limiter/instance-limiter.ts';

/** Returns the parts of a backup, in the order in which they are saved and restored. */
export function backupPartsOf(_limiter: InstanceLimiter, _clock: Clock): readonly [] {
  return [];
}
