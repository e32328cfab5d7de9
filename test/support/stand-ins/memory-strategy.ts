import type { Policy } from '../../../src/algorithms/policy.ts';
import { StoreError } from '../../../src/base/errors.ts';
import type { SharingName } from '../../../src/base/vocabulary/sharings.ts';
import type {
  Check,
  CounterView,
  Decision,
  Reservation,
  Strategy,
} from '../../../src/sharing/strategy.ts';
import { NOT_COUNTED, UNAVAILABLE } from '../../../src/sharing/strategy.ts';

/**
 * A minimal strategy for tests: each counter is a number in a Map, which changes only through
 * charges and refunds. Windows never end.
 */
export class MemoryStrategy implements Strategy {
  readonly sharing: SharingName;
  readonly used = new Map<string, number>();
  /** The counter of each permit that is held. */
  readonly permits = new Map<string, string>();
  readonly groups: (readonly Check[])[] = [];
  /** The retry time of denials. */
  retryAfterMs = 12_300;
  resetMs = 40_000;
  /** If set, all calls throw this error. */
  failing: Error | undefined;
  /** Selects counters for which failure policies decide. */
  lost: (counter: string) => boolean = () => false;
  refunds = 0;
  releases = 0;

  constructor(sharing: SharingName) {
    this.sharing = sharing;
  }

  async start(): Promise<void> {}
  async close(): Promise<void> {}

  reserve(checks: readonly Check[]): Reservation | Promise<Reservation> {
    return this.decide(checks);
  }

  decide(checks: readonly Check[]): Reservation {
    this.groups.push(checks);
    if (this.failing !== undefined) throw this.failing;
    const decisions = checks.map((check) => this.#decide(check));
    const allowed = decisions.every(
      (decision, i) => decision.allowed || checks[i]?.shadow === true,
    );
    for (const [i, check] of checks.entries()) {
      const decision = decisions[i];
      if (!allowed || decision?.allowed !== true || decision.by !== undefined) continue;
      this.used.set(check.counter, this.#used(check.counter) + check.cost);
      if (decision.permit !== undefined) this.permits.set(decision.permit, check.counter);
    }
    const isLost = checks.some(({ counter }) => this.lost(counter));
    return { allowed, decisions, failure: isLost ? outage() : undefined };
  }

  #decide({ counter, policy, cost, needs, onFailure }: Check): Decision {
    if (this.lost(counter)) return onFailure === 'deny' ? UNAVAILABLE : NOT_COUNTED[onFailure];
    const left = capacity(policy) - this.#used(counter);
    const allowed = (needs ?? Math.max(1, cost)) <= left;
    return {
      allowed,
      remaining: Math.max(0, allowed ? left - cost : left),
      retryAfterMs: allowed ? 0 : this.retryAfterMs,
      resetMs: this.resetMs,
      at: 1,
      permit:
        allowed && policy.algorithm === 'concurrency'
          ? `permit-${this.groups.length}-${counter}`
          : undefined,
    };
  }

  settle({ counter, cost }: Check, { permit, by }: Decision, units: number): void {
    if (by !== undefined) return;
    if (permit !== undefined) {
      if (!this.permits.delete(permit)) throw new Error(`permit ${permit} is not held`);
      this.releases += 1;
      this.used.set(counter, this.#used(counter) - cost);
      return;
    }
    if (units < cost) this.refunds += 1;
    this.used.set(counter, this.#used(counter) + units - cost);
  }

  async peek(check: Check): Promise<CounterView> {
    if (this.failing !== undefined) throw this.failing;
    const present = this.used.has(check.counter);
    return {
      present,
      remaining: capacity(check.policy) - this.#used(check.counter),
      resetMs: present ? this.resetMs : 0,
    };
  }

  async reset(check: Check): Promise<boolean> {
    if (this.failing !== undefined) throw this.failing;
    return this.used.delete(check.counter);
  }

  /** Charged units of all counters. */
  get total(): number {
    return [...this.used.values()].reduce((sum, units) => sum + units, 0);
  }

  #used(counter: string): number {
    return this.used.get(counter) ?? 0;
  }
}

/** Decides asynchronously, like Redis. Errors reject the promise. */
export class AsyncStrategy extends MemoryStrategy {
  knownDenial: Strategy['knownDenial'];

  override async reserve(checks: readonly Check[]): Promise<Reservation> {
    await Promise.resolve();
    return this.decide(checks);
  }
}

export function outage(): StoreError {
  return new StoreError('SLUICE_STORE_TIMEOUT', 'the store did not answer in time');
}

function capacity(policy: Policy): number {
  return policy.algorithm === 'token-bucket' ? policy.burst : policy.limit;
}
