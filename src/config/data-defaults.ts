/** The default of the setting `data`, which depends on how the program was started. */
import { dirname, resolve } from 'node:path';
import { isMap, isScalar } from 'yaml';
import type { Env } from './reading/env-references.ts';
import type { SettingsSource } from './reading/settings-source.ts';

/** Where an instance saves its data if `data` is not set. The library has no such place. */
export interface DataDefaults {
  readonly directory: string;
  /** The absolute path of the configuration file, or undefined if there are only flags. */
  readonly configFile: string | undefined;
}

const DIRECTORY_NAME = 'sluice-data';

/** The settings whose ports can be in the name of a data file, or distinguish two instances. */
const ADDRESS_PATHS = [['listen'], ['admin', 'listen']] as const;

/**
 * Returns the state directory of systemd, or else a directory beside the configuration file. Links
 * are not resolved, because the target of a link can change with each version of the file.
 */
export function dataDefaultsOf(env: Env, file?: string): DataDefaults | undefined {
  const configFile = file === undefined ? undefined : resolve(file);
  // A unit can have several state directories, which systemd separates with colons.
  const [stateDirectory] = env['STATE_DIRECTORY']?.split(':/') ?? [];
  if (stateDirectory) return { directory: resolve(stateDirectory), configFile };

  if (configFile === undefined) return undefined;
  return { directory: resolve(dirname(configFile), DIRECTORY_NAME), configFile };
}

/** Returns whether `listen` or `admin.listen` refers to an environment variable. */
export function hasAddressFromEnv({ root, readText }: SettingsSource): boolean {
  return ADDRESS_PATHS.some((path) => {
    const node = isMap(root) ? root.getIn(path, true) : undefined;
    if (!isScalar(node) || typeof node.value !== 'string') return false;
    return readText(node.value).substitution.kind !== 'none';
  });
}
