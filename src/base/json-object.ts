/** Distinguishes objects from the other values that `JSON.parse` or a caller can provide. */

/** An object whose members have yet to be validated. */
export type JsonObject = Readonly<Record<string, unknown>>;

/** Returns whether a value is an object, and neither `null` nor an array. */
export function isJsonObject(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
