/**
 * Loads the configuration of the program, including the files that its services read themselves.
 * Commands and reloads use these functions, so that all of them report the same errors.
 */

import { dataDefaultsOf } from '../config/data-defaults.ts';
import type { ConfigExtension } from '../config/extension.ts';
import type { ListenerFlags, LoadOptions } from '../config/load-config.ts';
import { loadConfigFile } from '../config/load-config.ts';
import type { QuickFlags, QuickResult } from '../config/quick-config.ts';
import { quickConfig } from '../config/quick-config.ts';
import type { Env } from '../config/reading/env-references.ts';
import { DOMAINS_EXTENSION } from '../extensions/envoy/config/domains-extension.ts';
import { configFromEnv } from '../extensions/envoy/config/ratelimit-env.ts';
import { HIDDEN_OVERRIDES_CHECK } from '../limiter/plans/hidden-overrides.ts';

const EXTENSIONS: readonly ConfigExtension[] = [HIDDEN_OVERRIDES_CHECK, DOMAINS_EXTENSION];

/** Where a configuration comes from: a file, or only flags of the command line. */
export type ConfigSource = FileSource | FlagSource;

/** The path of a configuration file, and the flags that override it at each reload. */
export interface FileSource extends ListenerFlags {
  readonly file: string;
}

/** The flags of the command line, if they are the whole configuration. */
export interface FlagSource extends QuickFlags {
  /** Whether the environment variables of envoyproxy/ratelimit replace all other flags. */
  readonly ratelimit?: boolean | undefined;
}

/** Loads a configuration file. Errors, also an unreadable file, are a part of the result. */
export function loadFromFile(
  file: string,
  env: Env,
  {
    listen,
    admin,
    isReload,
    closedListeners,
  }: Omit<LoadOptions, 'extensions' | 'dataDefaults' | 'adapt'> = {},
): ReturnType<typeof loadConfigFile> {
  const options = { listen, admin, isReload, closedListeners, extensions: EXTENSIONS };
  return loadConfigFile(file, env, { ...options, dataDefaults: dataDefaultsOf(env, file) });
}

/** Creates a configuration without a file. Errors are a part of the result. */
export function loadFromFlags(flags: FlagSource): QuickResult {
  return flags.ratelimit ? configFromEnv(flags.env) : quickConfig(flags, EXTENSIONS);
}
