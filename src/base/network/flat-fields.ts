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
    const name = nameAt(fields, i);
    if (name.length === lowerName.length && name.toLowerCase() === lowerName) {
      values.push(valueAt(fields, i));
    }
  }
  return values.join();
}

/**
 * The first value of a field in a flat list.
 * @param name in lower case
 */
export function fieldValue(flat: readonly string[], name: string): string | undefined {
  for (let i = 0; i < flat.length; i += 2) {
    const other = flat[i] ?? '';
    if (other.length === name.length && other.toLowerCase() === name) return flat[i + 1];
  }
  return undefined;
}

/** Whether a list of alternating names and values contains the field. Ignores case. */
export function hasField(flat: readonly string[], name: string): boolean {
  for (let i = 0; i < flat.length; i += 2) {
    const other = flat[i] ?? '';
    if (other.length === name.length && other.toLowerCase() === name.toLowerCase()) return true;
  }
  return false;
}

/** Returns the names in a list of alternating names and values, separated by commas. */
export function fieldNames(flat: readonly string[]): string {
  let names = flat[0] ?? '';
  for (let i = 2; i < flat.length; i += 2) names += `, ${flat[i]}`;
  return names;
}

/** Returns the fields whose names are not among `names`, which are in lower case. */
export function without(flat: readonly string[], names: ReadonlySet<string>): string[] {
  const out: string[] = [];
  for (let i = 0; i < flat.length; i += 2) {
    const name = nameAt(flat, i);
    if (!names.has(name.toLowerCase())) out.push(name, valueAt(flat, i));
  }
  return out;
}
