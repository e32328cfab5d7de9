/** Reads the flags that set or clear the fields of a record. */
import { usageError } from '../program.ts';

/** A field of a record, with the name of its flag. */
export interface FlagField<Field extends string> {
  readonly field: Field;
  readonly flag: string;
}

/** The flags of the fields, by the fields' names, and the values of `--clear`. */
type FieldFlags<Field extends string> = Readonly<Partial<Record<Field, string>>> & {
  readonly clear?: readonly string[];
};

/**
 * Returns the new values of the fields that the flags name. `null` removes a field.
 * @throws SluiceError SLUICE_USAGE if a flag is wrong
 */
export function fieldChanges<Field extends string>(
  flags: FieldFlags<NoInfer<Field>>,
  fields: readonly FlagField<Field>[],
  parse: (field: Field, text: string) => string | number,
): Partial<Record<Field, string | number | null>> {
  const changes: Partial<Record<Field, string | number | null>> = {};
  for (const { field, flag } of fields) {
    const text = flags[field];
    // An unset variable of the shell must not take away a customer's plan.
    if (text === '') throw usageError(`--${flag} is empty (to remove it, use set --clear ${flag})`);
    if (text !== undefined) changes[field] = parse(field, text);
  }

  for (const name of flags.clear ?? []) {
    const cleared = fields.find(({ field, flag }) => name === flag || name === field);
    if (cleared === undefined) {
      throw usageError(`--clear: use one of ${fields.map(({ flag }) => flag).join(', ')}`);
    }

    const { field, flag } = cleared;
    if (flags[field] !== undefined) throw usageError(`use either --${flag} or --clear ${flag}`);
    changes[field] = null;
  }
  return changes;
}
