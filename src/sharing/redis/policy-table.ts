/**
 * Encodes policies for `read_policies` in the Lua scripts. A policy is the algorithm and the
 * numbers of a limit, such as 100 units per minute. One script call has many checks, which refer to
 * their policies by index.
 */
import type { Policy } from '../../algorithms/policy.ts';
import { algorithmOf } from '../../algorithms/registry.ts';

/** Numbers the policies of one script call by their identity, so that each is sent only once. */
export class PolicyTable {
  readonly #indexes = new Map<Policy, number>();
  readonly #arguments: (string | number)[] = [0];

  /** Adds the policy if it is new, and returns its index. As in Lua, the first index is 1. */
  indexOf(policy: Policy): number {
    const known = this.#indexes.get(policy);
    if (known !== undefined) return known;

    const index = this.#indexes.size + 1;
    this.#indexes.set(policy, index);
    this.#arguments[0] = index;
    this.#arguments.push(...algorithmOf(policy).luaArguments(policy));
    return index;
  }

  /** The start of ARGV: the number of policies, followed by the arguments of each policy. */
  get arguments(): readonly (string | number)[] {
    return this.#arguments;
  }
}
