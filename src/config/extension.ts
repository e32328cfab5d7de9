/**
 * Lets code outside of config/ check settings, or read and check files of its own, while a
 * configuration loads. Its errors are then reported by `sluice check`, at the start and by reloads,
 * like all other errors.
 */
import type { ValidationContext } from './checks/validation-context.ts';

export interface ConfigExtension {
  /**
   * What the extension loads, such as "limits of a service". The name is the key of the data in
   * `Config.extensionData`, and a reload reports "<name> changed".
   */
  readonly name: string;

  /**
   * Reads the files that the settings refer to, and adds their errors and warnings to `context`.
   * Returns plain data that can be copied to other processes, or undefined if there is none.
   */
  load(context: ValidationContext): unknown;
}

/** Runs the extensions, and returns the data that they have loaded, by their names. */
export function loadExtensions(
  extensions: readonly ConfigExtension[],
  context: ValidationContext,
): ReadonlyMap<string, unknown> {
  const dataByName = new Map<string, unknown>();
  for (const extension of extensions) {
    const data = extension.load(context);
    if (data !== undefined) dataByName.set(extension.name, data);
  }
  return dataByName;
}
