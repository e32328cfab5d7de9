/** The interface between the routes of accounts and their instance. */

import type { AdminDeps } from '../admin/admin-deps.ts';
import type { ScopedRequest } from '../admin/guard.ts';
import { hasScope, requireScope } from '../admin/guard.ts';
import type { RecentDenials } from '../base/vocabulary/denials.ts';
import type { AccountState, Operator } from './account-state.ts';
import type { LastUse } from './customers/last-use-schema.ts';
import type { RecordRoom } from './writes/record-room.ts';

/** What the routes need in addition to the admin listener's own dependencies. */
export interface AccountsDeps extends AdminDeps, AccountState {
  /** Bounds the size of the records. */
  readonly recordRoom: RecordRoom;
  /** Saves the records, if they need a file to survive a restart. Resolves with why that failed. */
  saveRecords(): Promise<string | undefined>;
  /**
   * Reads which limits have denied the customer with an ID, or rejects with a `StoreError`. An
   * instance without Redis has no history.
   */
  readonly denialHistory?: { read(customer: string): Promise<RecentDenials[]> } | undefined;
  /**
   * Reads the last uses of the customers with these IDs. The result is empty while Redis is
   * unavailable. An instance without Redis records no uses.
   */
  readonly lastUses?:
    | { read(customers: readonly string[]): Promise<ReadonlyMap<string, LastUse>> }
    | undefined;
}

/** Returns the sender of a request, as the rules see it. */
export function operatorOf(request: ScopedRequest, { logger }: AdminDeps): Operator {
  return {
    may: (scopes) => hasScope(request, scopes),
    requireScope: (scope, because) => requireScope(request, [scope], logger, because),
  };
}
