/** Saves the counters of a sharing strategy in the `data` directory. */
import type { DataFileContent, DataFileLocation } from './data-file.ts';
import { DataFile } from './data-file.ts';
import type { SavedCounter } from './leaders/types.ts';

/** Counters with windows up to this length would expire before an instance has restarted. */
const MIN_WINDOW_MS = 10_000;
/** The code of the algorithm `concurrency`, whose permits end with the process. */
const CONCURRENCY_CODE = 'c';

/** Creates a file that saves the counters of `read`, and passes them to `restore` at its start. */
export function countersFile(
  location: DataFileLocation,
  { read, restore }: Pick<DataFileContent<SavedCounter>, 'read' | 'restore'>,
): DataFile<SavedCounter> {
  return new DataFile(location, { name: 'counters', isWellFormed, isLasting, read, restore });
}

/** Checks only the shape of a counter. Its sharing strategy checks the values. */
function isWellFormed(json: unknown): json is SavedCounter {
  if (!Array.isArray(json) || typeof json[0] !== 'string') return false;
  return json.every((part) => typeof part !== 'object' || part === null);
}

function isLasting([, code, , windowMs]: SavedCounter): boolean {
  return code !== CONCURRENCY_CODE && windowMs > MIN_WINDOW_MS;
}
