/** Saves the counters of a sharing strategy in the `data` directory. */

import type { SharingName } from '../base/vocabulary/sharings.ts';
import type { Config, LimitConfig } from '../config/config.ts';
import type { DataFileOptions } from './data-file.ts';
import { DataFile } from './data-file.ts';
import type { DataFileContent } from './data-format.ts';
import { hasLongCounter } from './long-counters.ts';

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

/** Counters with windows up to this length would expire before an instance has restarted. */
const MIN_WINDOW_MS = 10_000;
/** The code of the algorithm `concurrency`, whose permits end with the process. */
const CONCURRENCY_CODE = 'c';

/**
 * Creates a file that saves the counters of `read`, and passes them to `restore` at its start. The
 * instance only requires the file if one of its limits keeps lasting counters there.
 */
export function countersFile(
  options: CountersFileOptions,
  { read, restore }: Pick<DataFileContent<SavedCounter>, 'read' | 'restore'>,
): DataFile<SavedCounter> {
  const { sharing, port, limits } = options;
  const isRequired = [...limits.values()].some(
    (limit) => limit.sharing === sharing && hasLastingWindow(limit),
  );
  const warnOfMovedLimits = movedLimitsWarner(options);

  return new DataFile(
    { ...options, name: `${sharing}-${port}`, isRequired },
    {
      name: 'counters',
      isWellFormed,
      isLasting,
      read,
      needsFile: () => hasLongCounter(options, read),
      restore(counters, savedAt) {
        warnOfMovedLimits(counters);
        return restore(counters, savedAt);
      },
    },
  );
}

function hasLastingWindow(limit: LimitConfig): boolean {
  const variants = [limit, ...limit.plans.values(), ...limit.overrides];
  return variants.some(({ rates }) => rates?.some(({ windowMs }) => windowMs > MIN_WINDOW_MS));
}

/**
 * Returns a function that warns once for each limit that has saved counters, but now has another
 * sharing strategy. Adding `peers` or `redis` changes the default strategy.
 */
function movedLimitsWarner({ sharing, limits, logger }: CountersFileOptions) {
  const moved = new Map([...limits].filter(([, limit]) => limit.sharing !== sharing));

  return (counters: readonly SavedCounter[]): void => {
    for (const [counter] of counters) {
      // The name of a counter begins with the name of its limit.
      const limit = moved.get(counter.slice(0, counter.indexOf(':')));
      if (limit === undefined) continue;

      moved.delete(limit.name);
      const hint = `to keep the saved counters, set sharing: ${sharing} for this limit`;
      logger.warn(
        { limit: limit.name, savedWith: sharing, sharing: limit.sharing, hint },
        'data: the saved counters of a limit are not used, because its sharing strategy has ' +
          'changed',
      );
    }
  };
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
