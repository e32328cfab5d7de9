/** Adds up what an LLM call costs, and keeps what is certain apart from what is assumed. */
import { isForFreeModel, isFromProvider } from './llm/reported-bill.ts';
import type { Statement } from './llm/reported-work.ts';
import type { Work } from './llm/tokens.ts';
import { NO_TOKENS } from './llm/tokens.ts';
import { UNITS_PER_DOLLAR } from './price-catalog.ts';
import type { Price, Pricing } from './pricing.ts';

/**
 * The lowest share of the list price that passes for a discount. OpenRouter's fee for a call with
 * the user's own key is 5%, and must not pass for the whole cost.
 */
const LOWEST_SHARE = 0.1;

/** The prices for one call. */
export interface CallPrices {
  readonly pricing: Pricing;
  /** The price of the model that has answered, in the call's service tier. */
  readonly price: Price;
  /** Whether `price` only stands in for an unknown price, as for an unknown service tier. */
  readonly isSubstitute: boolean;
  /** The names of the model in the request and in the response. */
  readonly models: readonly string[];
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

/**
 * Returns what a call costs. A bill in the response replaces the list prices, but never the
 * operator's prices. Only OpenRouter, Perplexity and xAI may report a bill, and only if the limit's
 * `provider` names them, or if it is unset and they serve a model of this name.
 */
export function billOf(statement: Statement, prices: CallPrices): CallBill {
  const { bill, work } = statement;
  const { pricing, price, models } = prices;
  if (bill === undefined || !price.isListed) return sumOf(statement, prices);

  const units = bill.dollars * UNITS_PER_DOLLAR;
  if (!isFromProvider(bill, pricing.provider, models)) {
    // The bill is not charged, but a higher amount shows that the list prices may not apply.
    const sum = sumOf(statement, prices);
    return { ...sum, lacksPrice: sum.lacksPrice || Math.floor(units) > Math.ceil(sum.likely) };
  }
  if (isForFreeModel(bill, models) || units > lowestBillOf(work, prices)) {
    return { known: units, likely: units, lacksPrice: false };
  }
  // A server that does not know a cost may report 0, or only its own fee.
  const likely = Math.max(units, sumOf(statement, prices).likely);
  return { known: units, likely, lacksPrice: false };
}

/**
 * Returns the units that a plausible bill exceeds. Cached input is left out, because the catalog
 * lacks many prices of caches.
 */
function lowestBillOf([first]: readonly Work[], { price, isSubstitute }: CallPrices): number {
  if (first === undefined || first.model !== undefined || isSubstitute) return 0;

  const { input, output } = first.tokens;
  return LOWEST_SHARE * price.unitsOf({ ...NO_TOKENS, input, output });
}

/** Prices each part of a call at the price of its own model. */
function sumOf({ work, surcharge, isIncomplete }: Statement, prices: CallPrices): CallBill {
  const total = { known: 0, likely: 0, lacksPrice: prices.isSubstitute || isIncomplete };
  for (const part of work) {
    const { found, isCertain } = priceOf(part, prices);
    const applied = found ?? prices.price;
    const { units, lacksPrice } = applied.billOf(part);
    if (found !== undefined && isCertain && !part.isAssumed) total.known += units;
    total.likely += units;
    if (applied.isListed) total.likely += (surcharge - 1) * applied.unitsOf(part.tokens);
    total.lacksPrice ||= lacksPrice || found === undefined;
  }
  return total;
}

/** Finds the price of a part, and returns whether it is certain which model has done the work. */
function priceOf(
  part: Work,
  { pricing, price }: CallPrices,
): { readonly found: Price | undefined; readonly isCertain: boolean } {
  const usual = part.model === undefined ? price : pricing.ofOtherModel(part.model);
  if (part.candidates === undefined) return { found: usual, isCertain: true };

  const offered = part.candidates.map((model) =>
    model === undefined ? undefined : pricing.ofOtherModel(model),
  );
  const [only] = offered;
  if (offered.length === 1 && only !== undefined) return { found: only, isCertain: true };

  const [highest = usual] = offered
    .map((each) => each ?? usual ?? price)
    .sort((a, b) => b.billOf(part).units - a.billOf(part).units);
  return { found: highest, isCertain: false };
}
