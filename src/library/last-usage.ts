/** Delivers the usage of a limiter before its program ends, with or without `close`. */
import { systemClock } from '../base/clock.ts';
import { keepAlive } from '../base/keep-alive.ts';
import { deliverBeforeEnd } from '../runtime/limiter/final-delivery.ts';
import type { InstanceLimiter } from '../runtime/limiter/instance-limiter.ts';
import type { LibraryConfig } from './options.ts';

/** All limiters share one listener, because Node.js warns of a leak above ten. */
const watched = new Map<InstanceLimiter, LibraryConfig>();

/** Delivers the usage when the event loop is empty. The limiter stays usable afterwards. */
export function deliverUsageAtExit(limiter: InstanceLimiter, settings: LibraryConfig): void {
  if (limiter.usage === undefined) return;
  if (watched.size === 0) process.on('beforeExit', deliverAll);
  watched.set(limiter, settings);
}

/** Delivers the usage of a limiter that is being closed. */
export async function deliverUsageNow(limiter: InstanceLimiter): Promise<void> {
  const settings = watched.get(limiter);
  unwatch(limiter);
  if (settings !== undefined) await deliver(limiter, settings);
}

function unwatch(limiter: InstanceLimiter): void {
  watched.delete(limiter);
  if (watched.size === 0) process.off('beforeExit', deliverAll);
}

/** Each delivery causes another `beforeExit`, so one that has failed must not be repeated. */
function deliverAll(): void {
  for (const [limiter, settings] of watched) {
    void keepAlive(deliver(limiter, settings)).then((isDelivered) => {
      if (!isDelivered) unwatch(limiter);
    });
  }
}

/** A program that has nothing to store, or has never reached Redis, as in tests, is not delayed. */
async function deliver(limiter: InstanceLimiter, settings: LibraryConfig): Promise<boolean> {
  const countsUsage = limiter.usage?.knownCompleteness.countedSince !== undefined;
  const hasUses = limiter.lastUses?.hasUnsent && limiter.sharing.redis?.heartbeat.hasHadReply;
  if (!countsUsage && !hasUses) return true;

  const deadline = systemClock.monotonic() + settings.config.shutdownTimeoutMs;
  return deliverBeforeEnd(limiter, deadline, { clock: systemClock, logger: settings.logger });
}
