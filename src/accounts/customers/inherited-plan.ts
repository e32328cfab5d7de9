/** The field `inheritedPlan` of a listed customer. Its field `plan` is never an inherited plan. */

import { Type } from 'typebox';
import type { Customer } from '../../customers/records/record.ts';
import type { Records } from '../../customers/records/records.ts';

/** The schema of the field. */
export const InheritedPlan = Type.Optional(
  Type.String({ description: "The plan of the customer's team, if the customer names no plan." }),
);

/** Returns the field for a customer, or an empty object if the customer inherits no plan. */
export function inheritedPlanOf(customer: Customer, records: Records): { inheritedPlan?: string } {
  const { plan } = records.teams.withInheritedPlan(customer);
  return plan === undefined || customer.plan !== undefined ? {} : { inheritedPlan: plan };
}
