/**
 * Keeps a stopping process until Redis has its counts, usage and last uses. No other process knows
 * them, and most outages, such as a failover, are shorter than the time that a shutdown may take.
 */
import type { Clock } from '../../base/clock.ts';
import { sleep } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import { MIN_QUOTA_WINDOW_MS } from '../../sharing/remote/uncertain-charges.ts';
import type { InstanceLimiter } from './instance-limiter.ts';

const RETRY_MS = 250;

type Senders = Pick<InstanceLimiter, 'sharing' | 'usage' | 'addressUsage' | 'lastUses'>;

/**
 * Resolves with true when Redis has everything, or with false at the monotonic time `deadline`. A
 * process that counts usage also waits to sign off, because its end would look like a crash.
 */
export async function deliverBeforeEnd(
  { sharing, usage, addressUsage, lastUses }: Senders,
  deadline: number,
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
): Promise<boolean> {
  // A Redis that has never replied probably has a wrong address. Only quotas are worth that wait.
  const hasHadReply = sharing.redis?.heartbeat.hasHadReply === true;
  const minWindowMs = hasHadReply ? 0 : MIN_QUOTA_WINDOW_MS;
  const isDelivered = async (): Promise<boolean> => {
    addressUsage?.flush();
    const hasSignedOff = (await usage?.signOff()) ?? true;
    if (lastUses?.hasUnsent) await lastUses.deliver();
    if (lastUses?.hasUnsent && hasHadReply) return false;
    return hasSignedOff && sharing.redis?.strategy.hasUnsentCounts(minWindowMs) !== true;
  };
  const hasTime = (): boolean => clock.monotonic() + RETRY_MS < deadline;
  if (!hasTime()) return false;
  if (await isDelivered()) return true;

  const secondsLeft = Math.round((deadline - clock.monotonic()) / 1_000);
  logger.warn({ secondsLeft }, 'shutdown: waiting for Redis to receive counts and usage');
  while (hasTime()) {
    await sleep(clock, RETRY_MS);
    if (await isDelivered()) return true;
  }
  return false;
}
