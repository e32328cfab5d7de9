/** Parses and formats amounts of money, which limits count in millionths of a US dollar. */

const DECIMALS = 6;
const AMOUNT_PATTERN = /^\$(\d+)(?:\.(\d{1,6}))?$/;

/**
 * Returns the millionths of a dollar of a text such as `$50` or `$0.07`, or `undefined` if it is
 * invalid. It joins digits, because multiplying a binary fraction would not be exact.
 */
export function parseMoney(text: string): number | undefined {
  const [, dollars, fraction = ''] = AMOUNT_PATTERN.exec(text) ?? [];
  if (dollars === undefined) return undefined;

  const units = Number(dollars + fraction.padEnd(DECIMALS, '0'));
  return Number.isSafeInteger(units) ? units : undefined;
}

/** Returns millionths of a dollar as a decimal number with all six places: `49.990000`. */
export function decimalDollars(units: number): string {
  if (units < 0) return `-${decimalDollars(-units)}`;

  const digits = String(Math.round(units)).padStart(DECIMALS + 1, '0');
  return `${digits.slice(0, -DECIMALS)}.${digits.slice(-DECIMALS)}`;
}

/** Formats millionths of a dollar exactly, for people: `$50`, `$0.50`, `$0.000125`. */
export function formatMoney(units: number): string {
  if (units < 0) return `-${formatMoney(-units)}`;

  const withCents = decimalDollars(units).replace(/0{1,4}$/, '');
  return `$${withCents.replace(/\.00$/, '')}`;
}
