/** A client that tries to get more than its quota out of the restart of a node. */
import assert from 'node:assert/strict';
import { eventually } from '../../../test/support/time/eventually.ts';
import type { Answer, Instance } from './instance.ts';
import { QUOTA } from './instance.ts';
import type { CustomerResult, History } from './messages.ts';

/** The number of instances that a customer uses in rotation, if its process has enough. */
export const INSTANCES_PER_CUSTOMER = 10;

/**
 * Returns the most units that a customer may get above its quota, by docs/concepts/guarantees.md:
 * one share from each of its instances, except for the instance that has seen its last request. A
 * share is at least one request (docs/concepts/guarantees.md).
 */
export function excessBound(fleetSize: number, instancesOfCustomer: number): number {
  return (instancesOfCustomer - 1) * Math.ceil(QUOTA / fleetSize);
}

/** Sends requests for one key of the limit `quota`, and counts the units that are allowed. */
export class Customer {
  readonly #key: string;
  readonly #history: History;
  readonly #instances: readonly Instance[];
  /** This instance knows nothing about the key, so it allows all that Redis has forgotten. */
  readonly #stranger: Instance;
  #requests = 0;
  #allowedUnits = 0;

  /** @param instances at least two. The first one is only used by {@link useRest}. */
  constructor(key: string, history: History, [stranger, ...instances]: readonly Instance[]) {
    assert(stranger, 'a customer has instances');
    this.#key = key;
    this.#history = history;
    this.#instances = instances;
    this.#stranger = stranger;
  }

  /** Uses the part of the quota that the history demands. */
  async prepare(): Promise<void> {
    if (this.#history === 'used-up') {
      await this.request(QUOTA);
      return;
    }
    const units = Math.floor(QUOTA / 2 / this.#instances.length);
    for (const instance of this.#instances) await this.#requestAt(instance, units);
  }

  /** Sends a request to the next instance. */
  request(units = 1): Promise<Answer> {
    const instance = this.#instances[this.#requests % this.#instances.length];
    assert(instance, 'a customer has instances');
    this.#requests += 1;
    return this.#requestAt(instance, units);
  }

  /**
   * Takes all units that Redis still offers, so that a counter that was not restored shows as
   * excess. Rejects if Redis does not decide again.
   */
  async useRest(): Promise<CustomerResult> {
    let units = 1;
    const { node } = await eventually('Redis denies a customer', async () => {
      const answer = await this.#requestAt(this.#stranger, units);
      const isExhausted = !answer.isAllowed && !answer.isFallback && units === 1;
      units = answer.isAllowed && !answer.isFallback ? Math.max(1, answer.remaining) : 1;
      return isExhausted && answer;
    });

    const instances = this.#instances.length;
    return { history: this.#history, node, instances, allowedUnits: this.#allowedUnits };
  }

  async #requestAt(instance: Instance, units: number): Promise<Answer> {
    const answer = await instance.request('quota', this.#key, units);
    if (answer.isAllowed) this.#allowedUnits += units;
    return answer;
  }
}
