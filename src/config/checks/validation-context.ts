/** What the checks in `check-*.ts` examine, and how they report their findings. */

import type { PemFiles } from '../certificates/pem-files.ts';
import type { ConfigErrorList } from '../config-errors.ts';
import type { DataDefaults } from '../data-defaults.ts';
import type { Places } from '../reading/places.ts';
import type { RouteIndex } from '../routes/route-index.ts';
import type { FileShape } from '../schema/shapes.ts';
import type { PrivateListener } from '../secrets/listener-tokens.ts';

/** A configuration to check, whose settings are valid one by one. */
export interface ValidationContext {
  readonly file: FileShape;
  readonly routeIndex: RouteIndex;
  readonly places: Places;
  readonly errors: ConfigErrorList;
  /** Warnings do not prevent a start. */
  readonly warnings: ConfigErrorList;
  readonly pem: PemFiles;
  /** Whether the configuration replaces that of a running instance. */
  readonly isReload?: boolean | undefined;
  /** At a reload: the listeners that stay closed, even if the configuration has no token. */
  readonly closedListeners?: readonly PrivateListener[] | undefined;
  /** Where data is saved if `data` is not set. */
  readonly dataDefaults?: DataDefaults | undefined;
}

/** Reports findings of one kind. A path names a setting, such as `limits/per-client/rate`. */
export interface Reporter {
  /** Points at the value of the setting, because the value is wrong. */
  atValue(path: string, message: string, hint?: string): void;
  /** Points at the key of the setting, because the setting as a whole is wrong. */
  atKey(path: string, message: string, hint?: string): void;
}

/** Returns a reporter of errors with the given code. */
export function reporter({ places, errors }: ValidationContext, code: string): Reporter {
  return reporterTo(errors, places, code);
}

/** Returns a reporter of warnings with the given code. */
export function warner({ places, warnings }: ValidationContext, code: string): Reporter {
  return reporterTo(warnings, places, code);
}

function reporterTo(list: ConfigErrorList, places: Places, code: string): Reporter {
  return {
    atValue: (path, message, hint) => list.add(places.valueAt(path), path, { code, message, hint }),
    atKey: (path, message, hint) => list.add(places.keyAt(path), path, { code, message, hint }),
  };
}
