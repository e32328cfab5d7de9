/** Saves the counters of a sharing strategy in the `data` directory. */

import { algorithmOf, policyOf } from '../algorithms/registry.ts';
import { SluiceError } from '../base/errors.ts';
import type { SharingName } from '../base/vocabulary/sharings.ts';
import type { Config, LimitConfig } from '../config/config.ts';
import type { DataFileOptions } from './data-file.ts';
import { DataFile } from './data-file.ts';
import type { DataFileContent } from './data-format.ts';
import { hasLongCounter } from './long-counters.ts';
import type { CounterWithState } from './strategy.ts';

/**
 * A counter in a copy or a data file: its name, the four fields of its policy, and its state. The
 * state consists of the integers of a window, or of the name and the end of each permit. A
 * window that was reset has the word `reset` and two times before its integers. In the files of
 * leaders, the word `times` and three times precede the integers, too.
 */
export type SavedCounter = readonly [
  key: string,
  code: string,
  limit: number,
  periodMs: number,
  extra: number,
  ...state: readonly (number | string)[],
];

/** Whose counters a file has, and where it is. */
export interface CountersFileOptions extends Omit<DataFileOptions, 'name' | 'isRequired'> {
  readonly sharing: SharingName;
  /** The port that distinguishes the files of instances on one machine. */
  readonly port: number;
  /** All limits at the start of the instance, by name. */
  readonly limits: Config['limits'];
}

/** The counters of a strategy. */
interface CountersContent extends Pick<DataFileContent<SavedCounter>, 'read' | 'restore'> {
  /** Returns whether a counter of `read` must be left out of the file. */
  readonly isObsolete?: (counter: SavedCounter) => boolean;
}

/** Counters with windows up to this length would expire before an instance has restarted. */
const MIN_WINDOW_MS = 10_000;
/** The code of the algorithm `concurrency`, whose permits end with the process. */
const CONCURRENCY_CODE = 'c';
/** The lengths of the optional parts of a {@link SavedCounter}, including their words. */
const RESET_FIELDS = 3;
const TIMES_FIELDS = 4;

/**
 * Creates a file that saves the counters of `read`, and passes them to `restore` at its start. The
 * instance only requires the file if one of its limits keeps lasting counters there.
 */
export function countersFile(
  options: CountersFileOptions,
  { read, restore, isObsolete }: CountersContent,
): DataFile<SavedCounter> {
  const { sharing, port, limits } = options;
  const isRequired = [...limits.values()].some(
    (limit) => limit.sharing === sharing && hasLastingWindow(limit),
  );

  return new DataFile(
    { ...options, name: `${sharing}-${port}`, isRequired },
    {
      name: 'counters',
      isWellFormed,
      isLasting: (counter) => isLasting(counter) && !isObsolete?.(counter),
      read,
      needsFile: () => hasLongCounter(options, read),
      restore,
    },
  );
}

function hasLastingWindow(limit: LimitConfig): boolean {
  const variants = [limit, ...limit.plans.values(), ...limit.overrides];
  return variants.some(({ rates }) => rates?.some(({ windowMs }) => windowMs > MIN_WINDOW_MS));
}

/**
 * Returns the units of a counter that any strategy has saved. Returns undefined if the counter has
 * permits, or no state, as after a reset.
 *
 * @throws SluiceError SLUICE_DATA_INVALID if the counter is malformed
 */
export function parseCounter(saved: SavedCounter): CounterWithState | undefined {
  const [counter, code, limit, periodMs, extra, ...numbers] = saved;
  const policy = policyOf([code, limit, periodMs, extra]);
  if (policy?.algorithm === 'concurrency') return undefined;

  if (numbers[0] === 'reset') numbers.splice(0, RESET_FIELDS);
  if (numbers[0] === 'times') numbers.splice(0, TIMES_FIELDS);
  if (policy === undefined || !numbers.every(Number.isSafeInteger)) {
    throw new SluiceError('SLUICE_DATA_INVALID', 'a counter is malformed');
  }
  if (numbers.length === 0) return undefined;
  return { counter, policy, state: algorithmOf(policy).stateOf(numbers as number[]) };
}

/** Checks only the shape of a counter. Its sharing strategy checks the values. */
function isWellFormed(json: unknown): json is SavedCounter {
  if (!Array.isArray(json) || typeof json[0] !== 'string') return false;
  return json.every((part) => typeof part !== 'object' || part === null);
}

/** Whether a counter lasts long enough to be saved. */
export function isLasting([, code, , windowMs]: SavedCounter): boolean {
  return code !== CONCURRENCY_CODE && windowMs > MIN_WINDOW_MS;
}
