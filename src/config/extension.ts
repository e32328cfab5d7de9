/**
 * Lets a service outside of config/ read and check files of its own while a configuration loads.
 * The errors of these files are then reported by `sluice check`, at the start and by reloads, like
 * errors in settings.
 */
import type { Subject } from './checks/subject.ts';

export interface ConfigExtension {
  /**
   * What the extension loads, such as "limits of a service". The name is the key of the data in
   * `Config.extensionData`, and a reload reports "<name> changed".
   */
  readonly name: string;

  /**
   * Reads the files that the settings refer to, and adds their errors and warnings to `subject`.
   * Returns plain data that can be copied to other processes, or undefined if there is none.
   */
  load(subject: Subject): unknown;
}

/** Runs the extensions, and returns the data that they have loaded, by their names. */
export function loadExtensions(
  extensions: readonly ConfigExtension[],
  subject: Subject,
): ReadonlyMap<string, unknown> {
  const dataByName = new Map<string, unknown>();
  for (const extension of extensions) {
    const data = extension.load(subject);
    if (data !== undefined) dataByName.set(extension.name, data);
  }
  return dataByName;
}
