/** Describes a customer for the application, and finds the customer that a call's keys name. */
import type { UseObserver } from '../base/vocabulary/observers.ts';
import type { Config } from '../config/config.ts';
import type { Callers } from '../customers/callers.ts';
import { idInUse } from '../customers/key-ids.ts';
import { clientsInText } from '../customers/key-owners.ts';
import type { Customer } from '../customers/records/record.ts';
import type { Records } from '../customers/records/records.ts';
import { remembered } from '../request/remembered.ts';
import type { KeyTexts } from './key-texts.ts';
import type { CustomerFields } from './types/index.d.ts';

/** Describes a customer whose record already has the plan that it inherits from its team. */
export function customerFields(customerId: string, { team, plan }: Customer): CustomerFields {
  return {
    customerId,
    ...(team !== undefined && { customerTeam: team }),
    ...(plan !== undefined && { customerPlan: plan }),
  };
}

/** Returns the fields of the first registered customer that one of the keys names, if any. */
export type CustomerFinder = (keys: KeyTexts) => CustomerFields | undefined;

/**
 * Prepares the search for the keys of the limits. A revoked key names no customer, because an
 * application may take these fields as proof that the key is valid. Its use is still noted.
 */
export function customerFinder(
  { limits }: Config,
  records: Records,
  callers: Callers | undefined,
  uses: UseObserver | undefined,
): CustomerFinder {
  const clientsByLimit = new Map(
    Array.from(limits, ([name, { key }]) => [name, remembered((text) => clientsInText(text, key))]),
  );

  return (keys) => {
    if (records.size === 0) return undefined;

    for (const [limit, key] of keys) {
      for (const client of clientsByLimit.get(limit)?.(key) ?? []) {
        const customerId = typeof client === 'string' ? client : idInUse(client.ids, records);
        const customer = records.ofClient('customer', customerId);
        if (customer === undefined) continue;

        uses?.noteUse(customerId);
        if (callers?.isRevoked(client)) continue;
        return customerFields(customerId, records.teams.withInheritedPlan(customer));
      }
    }
    return undefined;
  };
}
