/** Adds up what an LLM call costs, and keeps what is certain apart from what is assumed. */
import type { Statement } from './llm/reported-work.ts';
import { UNITS_PER_DOLLAR } from './price-catalog.ts';
import type { Price, Pricing } from './pricing.ts';

/** The prices for one call. */
export interface CallPrices {
  readonly pricing: Pricing;
  /** The price of the model that has answered, in the call's service tier. */
  readonly price: Price;
  /** Whether `price` only stands in for an unknown price, as for an unknown service tier. */
  readonly isSubstitute: boolean;
}

/** What a call costs, in fractional units. */
export interface CallBill {
  /** The units of the reported work. */
  readonly known: number;
  /** The known units, plus assumed work and surcharges. */
  readonly likely: number;
  /** Whether the price of a part is unknown, so that the units may be wrong. */
  readonly lacksPrice: boolean;
}

/** Prices each part of a call at the price of its own model. */
export function billOf(statement: Statement, prices: CallPrices): CallBill {
  const { work, surcharge, dollars, isIncomplete } = statement;
  const { pricing, price, isSubstitute } = prices;
  // The provider's own bill is better than its list prices, but the operator's prices come first.
  if (dollars !== undefined && price.isListed) {
    const units = dollars * UNITS_PER_DOLLAR;
    return { known: units, likely: units, lacksPrice: false };
  }

  const total = { known: 0, likely: 0, lacksPrice: isSubstitute || isIncomplete };
  for (const part of work) {
    const found = part.model === undefined ? price : pricing.ofOtherModel(part.model);
    const applied = found ?? price;
    const { units, lacksPrice } = applied.billOf(part);
    if (found !== undefined && !part.isAssumed) total.known += units;
    total.likely += units;
    if (applied.isListed) total.likely += (surcharge - 1) * applied.unitsOf(part.tokens);
    total.lacksPrice ||= lacksPrice || found === undefined;
  }
  return total;
}
