/**
 * Reads flat lists of header fields, in which names and values alternate: `['Host', 'a.example']`.
 * Requests and responses keep this form, because it needs no object for each field.
 */
import assert from 'node:assert';

/** Returns the name of the field that begins at `index`, which is an even position in the list. */
export function nameAt(fields: readonly string[], index: number): string {
  const name = fields[index];
  assert(name !== undefined, 'the index is outside the list of fields');
  return name;
}

/** Returns the value of the field whose name is at `index`. */
export function valueAt(fields: readonly string[], index: number): string {
  const value = fields[index + 1];
  assert(value !== undefined, 'a field has a name, but no value');
  return value;
}

/** Joins all values of a field by commas. Returns '' if the field is missing. */
export function joinedValues(fields: readonly string[], lowerName: string): string {
  const values: string[] = [];
  for (let i = 0; i < fields.length; i += 2) {
    if (nameAt(fields, i).toLowerCase() === lowerName) values.push(valueAt(fields, i));
  }
  return values.join();
}
