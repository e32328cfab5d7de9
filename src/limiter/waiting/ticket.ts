/** What the order of a queue knows about a request. */
import type { Priority } from '../../core/types.ts';
import { PRIORITIES } from '../../core/types.ts';

/** A request that asks for one counter. No field may change while the order knows the ticket. */
export interface Ticket {
  /** The name of the queue, which is unique within the limit. */
  readonly counter: string;
  /** Whether the counter has permits, and not a rate. */
  readonly hasPermits: boolean;
  readonly priority: Priority;
  /** The ID of the client. It is undefined if the limit has no `fair`. */
  readonly client: string | undefined;
  readonly cost: number;
  /** A number that grows with each request that arrives. */
  readonly arrival: number;
}

/** Returns the steps by which a priority is below another one. They are negative if it is above. */
export function stepsBelow(priority: Priority, other: Priority): number {
  return PRIORITIES.indexOf(priority) - PRIORITIES.indexOf(other);
}
