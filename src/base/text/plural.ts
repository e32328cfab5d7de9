/**
 * Returns a count with the matching form of its noun: `1 row`, `3 rows`, `3 keys are`.
 *
 * @param count a number, or a number that is already formatted, such as `1,204`
 * @param many the plural, if it is not `one` with an additional "s"
 */
export function plural(count: number | string, one: string, many = `${one}s`): string {
  return `${count} ${Math.abs(Number(count)) === 1 ? one : many}`;
}
