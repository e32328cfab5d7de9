/** Describes the settings of the configuration file, from their declarations. */
import assert from 'node:assert/strict';
import { posix } from 'node:path';
import { fileSettings } from '../../src/config/schema.ts';
import type { Setting } from '../../src/config/setting.ts';
import { isRequired } from '../../src/config/setting.ts';
import { code, table } from './markdown.ts';
import { SETTING_LINKS } from './setting-links.ts';
import { settingType } from './setting-type.ts';

/** The top-level keys with a table of their own. All other settings are in the table `global`. */
const BLOCKS = [
  'tls',
  'rateLimitService',
  'server',
  'redis',
  'peers',
  'etcd',
  'tracing',
  'jwt',
  'upstreams',
  'routes',
  'limits',
];

/** A setting that has a row, with its path such as `upstreams.<name>.timeout`. */
interface Leaf {
  readonly path: string;
  readonly setting: Setting;
}

/** Returns the tables of all settings, by the names of their markers. */
export function settingTables(): Record<string, string> {
  const leaves = Object.entries(fileSettings.settings).flatMap(([key, setting]) =>
    leavesOf(key, setting),
  );
  for (const linked of Object.keys(SETTING_LINKS)) {
    const exists = leaves.some(({ path }) => path === linked);
    assert(exists, `SETTING_LINKS has the unknown setting ${linked}`);
  }

  const tables = [...Map.groupBy(leaves, tableNameOf)].map(([name, members]) => [
    name,
    table(['key', 'type', 'default', 'description'], members.map(rowOf)),
  ]);
  return Object.fromEntries(tables);
}

function leavesOf(path: string, setting: Setting): Leaf[] {
  if (setting.kind === 'section' && isBlock(setting)) {
    const children = Object.entries(setting.settings);
    return children.flatMap(([key, child]) => leavesOf(`${path}.${key}`, child));
  }
  if (setting.kind === 'list' && isBlock(setting.entry)) {
    return leavesOf(`${path}[]`, setting.entry);
  }
  if (setting.kind === 'map') {
    const entryPath = `${path}.<name>`;
    if (isBlock(setting.entry)) return leavesOf(entryPath, setting.entry);
    return [{ path: entryPath, setting }];
  }
  return [{ path, setting }];
}

/** Whether a setting is always written as a group. A group with a short form gets a single row. */
function isBlock(setting: Setting): boolean {
  return setting.kind === 'section' && setting.short === undefined;
}

function tableNameOf({ path }: Leaf): string {
  const [topLevelKey] = path.split(/[.[]/);
  return BLOCKS.find((block) => block === topLevelKey) ?? 'global';
}

function rowOf({ path, setting }: Leaf): string[] {
  const page = SETTING_LINKS[path];
  const link = page === undefined ? '' : ` [Details](${posix.relative('docs/reference', page)})`;
  return [code(path), settingType(setting), defaultOf(setting), setting.description + link];
}

function defaultOf(setting: Setting): string {
  if (isRequired(setting)) return 'required';

  const written = setting.default;
  if (written === undefined || setting.kind === 'map') return 'none';
  return code(typeof written === 'string' ? written : JSON.stringify(written));
}
