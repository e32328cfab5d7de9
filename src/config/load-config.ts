/**
 * Loads a configuration: parses and checks it, and returns a {@link Config} or all errors with
 * their positions.
 */

import { dirname } from 'node:path';
import { decodeUtf8, FileContentError, readBytesSync } from '../base/text/text-file.ts';
import { buildConfig } from './build-config.ts';
import { PemFiles, unreadableReason } from './certificates/pem-files.ts';
import { checkSemantics } from './checks/check-config.ts';
import type { Address, Config } from './config.ts';
import { deepFreeze } from './config.ts';
import type { ConfigError } from './config-errors.ts';
import { ConfigErrorList } from './config-errors.ts';
import type { DataDefaults } from './data-defaults.ts';
import { hasAddressFromEnv } from './data-defaults.ts';
import type { ConfigExtension } from './extension.ts';
import { loadExtensions } from './extension.ts';
import { readSettings } from './reading/config-reader.ts';
import type { Env } from './reading/env-references.ts';
import { objectSource } from './reading/object-source.ts';
import type { SettingsSource } from './reading/settings-source.ts';
import { yamlSource } from './reading/yaml-source.ts';
import { RouteIndex } from './routes/route-index.ts';
import { fileSettings } from './schema/file.ts';
import type { PrivateListener } from './secrets/listener-tokens.ts';

/**
 * A configuration and its warnings, or its errors, in the order of the file. `adminListen` is set
 * if it could be read despite the errors, so that commands still find a running instance.
 */
export type LoadResult =
  | { readonly config: Config; readonly warnings: readonly ConfigError[] }
  | { readonly errors: readonly ConfigError[]; readonly adminListen?: Address | undefined };

/** Bounds comments and long values. A file with many settings reaches `MAX_TOKENS` earlier. */
export const MAX_CONFIG_BYTES = 8 * 1024 * 1024;

/** Addresses from the flags `--listen` and `--admin`, which replace those of a file. */
export interface ListenerFlags {
  readonly listen?: Address | undefined;
  readonly admin?: Address | undefined;
}

/** How a file is loaded. */
export interface LoadOptions extends ListenerFlags {
  /** Whether the configuration replaces that of a running instance. */
  readonly isReload?: boolean | undefined;
  /** At a reload: the listeners that stay closed, even if the configuration has no token. */
  readonly closedListeners?: readonly PrivateListener[] | undefined;
  /** The services that read files of their own. Without an extension, its files are not read. */
  readonly extensions?: readonly ConfigExtension[];
  /** Without it, nothing is saved unless `data` is set. */
  readonly dataDefaults?: DataDefaults | undefined;
  /** Changes the parsed settings before they are read. The library uses only a part of a file. */
  readonly adapt?: (source: SettingsSource, errors: ConfigErrorList) => SettingsSource;
}

interface ObjectOptions extends Pick<LoadOptions, 'extensions' | 'dataDefaults'> {
  /** The variables that `${NAME}` refers to. Without them, all texts are literal. */
  readonly env?: Env | undefined;
}

/** Where settings come from, and the lists that collect what is wrong with them. */
interface Findings {
  /** Paths in the settings are relative to the directory of this name. */
  readonly fileName: string;
  readonly errors: ConfigErrorList;
  readonly warnings: ConfigErrorList;
}

/** Includes the text of the file as `FileWatcher` reads it, with its byte order mark. */
type FileLoadResult = LoadResult & { readonly text: string | undefined };

/**
 * Loads a configuration file. Never throws: an unreadable file is an error in the result.
 * Synchronous.
 */
export function loadConfigFile(file: string, env: Env, options: LoadOptions = {}): FileLoadResult {
  let bytes: Buffer;
  let yaml: string;
  try {
    bytes = readBytesSync(file, MAX_CONFIG_BYTES);
    yaml = decodeUtf8(bytes);
  } catch (error) {
    return { errors: [unreadableFile(file, error)], text: undefined };
  }
  return { ...loadConfig(yaml, file, env, options), text: bytes.toString() };
}

function unreadableFile(file: string, error: unknown): ConfigError {
  const code = error instanceof FileContentError ? error.code : 'unreadable';
  const message = `cannot be read: ${unreadableReason(error)}`;
  // Line 0 and column 0 mean that the error has no position.
  return { code, file, line: 0, column: 0, path: '', message, hint: undefined };
}

/**
 * Loads a configuration from YAML. Never throws. Synchronous, and reads the files that the
 * configuration refers to.
 * @param fileName for error messages; paths in the configuration are relative to its directory
 */
export function loadConfig(
  text: string,
  fileName: string,
  env: Env,
  options: LoadOptions = {},
): LoadResult {
  // In YAML, a carriage return alone is a line break, but the parser would continue a comment.
  const yaml = text.replace(/\r(?!\n)/g, '\n');
  const errors = new ConfigErrorList(fileName, yaml);
  const warnings = new ConfigErrorList(fileName, yaml);
  const parsed = yamlSource(yaml, env, errors);
  const source = errors.empty && options.adapt ? options.adapt(parsed, errors) : parsed;
  return loadSource(source, { fileName, errors, warnings }, options);
}

/**
 * Validates settings that are given as an object, with the names, defaults and errors of a file.
 * Errors are in the order of the properties, and only their `path` tells where they are.
 * Synchronous, and reads the files that the settings refer to.
 *
 * @param origin for error messages; paths in the settings are relative to its directory
 */
export function validateConfig(
  settings: object,
  origin: string,
  options: ObjectOptions = {},
): LoadResult {
  const errors = new ConfigErrorList(origin);
  const warnings = new ConfigErrorList(origin);
  const source = objectSource(settings, options.env, errors);
  return loadSource(source, { fileName: origin, errors, warnings }, options);
}

/** Reads each setting by the schema, checks the settings against each other, and builds them. */
function loadSource(source: SettingsSource, findings: Findings, options: LoadOptions): LoadResult {
  const { fileName, errors, warnings } = findings;

  // A syntax error is reported alone, because it can make everything else look wrong. The
  // settings are still read for `adminListen`, but their errors go to a list that is discarded.
  const valueErrors = errors.empty ? errors : new ConfigErrorList(fileName);
  const flagsByPath = flagNamesByPath(options);
  const ignoredPaths = [...flagsByPath.keys()];
  const { value, places } = readSettings(source, fileSettings, valueErrors, ignoredPaths);
  if (!errors.empty || value === undefined) {
    return { errors: errors.sorted(), adminListen: value?.admin?.listen };
  }

  // The flags apply before the checks, so that `--admin` cannot open a listener without a token.
  const admin = { ...value.admin, listen: options.admin ?? value.admin.listen };
  const settings = { ...value, listen: options.listen ?? value.listen, admin };
  // The checks need a position for each value. `locate` replaces it with the name of the flag.
  for (const path of flagsByPath.keys()) places.setValue(path, 0);

  const pem = new PemFiles(dirname(fileName));
  const routeIndex = new RouteIndex(settings);
  const { isReload, closedListeners, dataDefaults } = options;
  const start = { isReload, closedListeners, dataDefaults };
  const context = { file: settings, routeIndex, places, errors, warnings, pem, ...start };
  checkSemantics(context);
  const extensionData = loadExtensions(options.extensions ?? [], context);

  const locate = (error: ConfigError): ConfigError => {
    const flag = flagsByPath.get(error.path);
    return flag === undefined ? error : { ...error, file: flag, line: 0, column: 0 };
  };
  if (!errors.empty) return { errors: errors.sorted().map(locate), adminListen: admin.listen };

  const hasVariableAddress = flagsByPath.size > 0 || hasAddressFromEnv(source);
  const config = deepFreeze({
    ...buildConfig(settings, pem, extensionData),
    ...(dataDefaults && { dataDefaults: { ...dataDefaults, hasVariableAddress } }),
  });
  return { config, warnings: warnings.sorted().map(locate) };
}

/** Returns the names of the given flags, by the path of the setting that each replaces. */
function flagNamesByPath({ listen, admin }: ListenerFlags): ReadonlyMap<string, string> {
  const names = new Map<string, string>();
  if (listen !== undefined) names.set('listen', '--listen');
  if (admin !== undefined) names.set('admin/listen', '--admin');
  return names;
}
