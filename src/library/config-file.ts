/**
 * Reads the settings of a configuration file that applications use. The gateway's reader reads the
 * file, so that both find the same names, values and errors in it.
 */

import type { Node } from 'yaml';
import { isMap, isNode, Pair, Scalar, visit, YAMLMap } from 'yaml';
import type { Config } from '../config/config.ts';
import type { ConfigError, ConfigErrorList } from '../config/config-errors.ts';
import { formatConfigError } from '../config/config-errors.ts';
import { loadConfigFile } from '../config/load-config.ts';
import type { Env } from '../config/reading/env-references.ts';
import { objectSource } from '../config/reading/object-source.ts';
import type { SettingsSource } from '../config/reading/settings-source.ts';
import { offsetOf } from '../config/reading/settings-source.ts';
import type { MapEntries } from '../config/reading/yaml-maps.ts';
import { YamlMaps } from '../config/reading/yaml-maps.ts';
import { fileSettings } from '../config/schema/file.ts';
import { HIDDEN_OVERRIDES_CHECK } from '../limiter/plans/hidden-overrides.ts';
import { REDIS_DEFAULTS, routeWithLimits } from './implied-settings.ts';

/** The settings of a configuration file that applications use. The others belong to the gateway. */
const APPLICATION_SETTINGS: ReadonlySet<string> = new Set([
  'limits',
  'redis',
  'peers',
  'etcd',
  'trustedProxies',
  'clientIpHeader',
  'geoip',
  'ipv6Prefix',
  'headers',
  'jwt',
  'customers',
  'block',
  'exempt',
]);

/**
 * Loads the file at `path`. The settings of the gateway are not read, because an application need
 * not have the variables and the files that they refer to.
 *
 * @throws TypeError with all errors, one per line
 */
export function readConfigFile(path: string, env: Env): Config {
  const extensions = [HIDDEN_OVERRIDES_CHECK];
  const result = loadConfigFile(path, env, { adapt: forApplication, extensions });
  if ('config' in result) return result.config;
  throw new TypeError(result.errors.map(describeError).join('\n'));
}

/** The implied route is not in the file, so its errors have no position. */
function describeError(error: ConfigError): string {
  const isOfRoute = error.path.startsWith('routes');
  return formatConfigError(isOfRoute ? { ...error, line: 0, column: 0 } : error);
}

/** Replaces the settings of the gateway with the settings that the library implies. */
function forApplication(source: SettingsSource, errors: ConfigErrorList): SettingsSource {
  const { root } = source;
  if (!isMap(root)) return source;

  const maps = new YamlMaps(source, (offset, path, error) => errors.add(offset, path, error));
  const entriesOf = (node: unknown, path: string): MapEntries | undefined =>
    isNode(node)
      ? maps.resolve(node, path, (map) => (isMap(map) ? maps.entries(map, path) : undefined))
      : undefined;
  const entriesOfObject = (settings: object): MapEntries =>
    entriesOf(objectSource(settings, undefined, errors).root, '') ?? new Map();

  const settings = new Map([...maps.entries(root, '')].filter(([name]) => !isOfGateway(name)));

  const redis = settings.get('redis');
  const redisEntries = entriesOf(redis?.value, 'redis');
  if (redis !== undefined && redisEntries !== undefined) {
    const withDefaults = new Map([...entriesOfObject(REDIS_DEFAULTS), ...redisEntries]);
    settings.set('redis', { keyAt: redis.keyAt, value: mapOf(withDefaults, redis.keyAt) });
  }

  const names = entriesOf(settings.get('limits')?.value, 'limits')?.keys() ?? [];
  const routes = entriesOfObject({ routes: [routeWithLimits([...names], stringsIn(root))] });
  return { ...source, root: mapOf(new Map([...settings, ...routes]), offsetOf(root)) };
}

/** An unknown name does not belong to the gateway: it is an error, such as a misspelled `redis`. */
function isOfGateway(name: string): boolean {
  return Object.hasOwn(fileSettings.settings, name) && !APPLICATION_SETTINGS.has(name);
}

/** Builds a map that starts at `offset`, and whose keys keep their positions. */
function mapOf(entries: MapEntries, offset: number): YAMLMap {
  const map = new YAMLMap();
  map.range = [offset, offset, offset];
  for (const [name, { keyAt, value }] of entries) {
    const key = new Scalar(name);
    key.range = [keyAt, keyAt, keyAt];
    map.items.push(new Pair(key, value));
  }
  return map;
}

/** Returns all keys and values, one per line. A limit can take them from anywhere with an alias. */
function stringsIn(root: Node): string {
  const strings: string[] = [];
  visit(root, { Scalar: (_key, { value }) => void strings.push(String(value)) });
  return strings.join('\n');
}
