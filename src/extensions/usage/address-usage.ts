/** Holds back the usage of IP addresses until it is known which of them are customers. */
import type { Clock } from '../../base/clock.ts';
import { yieldingPages } from '../../base/pages.ts';
import type { KeyUsage } from '../../base/vocabulary/usage.ts';
import type { Records } from '../../customers/records/records.ts';
import type { AddressQuestion, UsageCounter } from '../../limiter/deciding/usage-report.ts';
import { plus } from './usage-counts.ts';

interface HeldUsage {
  readonly total: string;
  readonly usage: KeyUsage;
  readonly question: AddressQuestion;
}

/** The usage of additional addresses is stored, because it may be that of a customer. */
const MAX_HELD = 50_000;
const DECISIONS_PER_ITERATION = 1_000;

/**
 * Only the addresses of customers get invoices, but a starting instance does not know its customers
 * yet. It keeps the usage of unknown addresses in memory, and decides when the records arrive.
 */
export class AddressUsage implements UsageCounter {
  readonly #counter: Pick<UsageCounter, 'add'>;
  readonly #held = new Map<string, HeldUsage>();

  constructor(counter: Pick<UsageCounter, 'add'>, records: Records, clock: Clock) {
    this.#counter = counter;
    records.onFirstSync(() => void this.#decideInPages(clock));
  }

  add(total: string, usage: KeyUsage): void {
    this.#counter.add(total, usage);
  }

  addIfCustomer(total: string, usage: KeyUsage, question: AddressQuestion): void {
    const id = `${total} ${usage.key} ${question.clientIp} ${usage.model} ${usage.customer}`;
    const held = this.#held.get(id);
    if (held !== undefined) this.#held.set(id, { ...held, usage: plus(held.usage, usage) });
    else if (this.#held.size < MAX_HELD) this.#held.set(id, { total, usage, question });
    else this.add(total, usage);
  }

  /** Passes on all usage that may be that of a customer. Call it before the process ends. */
  flush(): void {
    for (const id of this.#held.keys()) this.#decide(id);
  }

  async #decideInPages(clock: Clock): Promise<void> {
    for await (const ids of yieldingPages(clock, this.#held.keys(), DECISIONS_PER_ITERATION)) {
      for (const id of ids) this.#decide(id);
    }
  }

  #decide(id: string): void {
    const held = this.#held.get(id);
    this.#held.delete(id);
    if (held !== undefined && held.question.ask() !== 'no') this.add(held.total, held.usage);
  }
}
