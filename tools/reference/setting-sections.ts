/** Describes the settings of the configuration file, from their declarations. */
import assert from 'node:assert/strict';
import { posix } from 'node:path';
import { fileSettings } from '../../src/config/schema/file.ts';
import type { Setting } from '../../src/config/schema/setting.ts';
import { isRequired } from '../../src/config/schema/setting.ts';
import { code } from './markdown.ts';
import { SETTING_LINKS } from './setting-links.ts';
import { settingType } from './setting-type.ts';

/** The top-level keys with a section of their own. All other settings are in `global`. */
const BLOCKS = [
  'limits',
  'routes',
  'upstreams',
  'tls',
  'server',
  'redis',
  'peers',
  'etcd',
  'jwt',
  'tracing',
  'rateLimitService',
];

/** The groups whose settings are not listed, because they repeat those of a limit or a route. */
const REPEATED_GROUPS = ['routes[].limits[].cost', 'routes[].limits[].otherwise'];

/**
 * The groups that have the same settings as an earlier group, with the path of that group. Such a
 * group has one heading, which links to the earlier descriptions.
 */
const MODEL_GROUPS: Readonly<Record<string, string>> = {
  'limits.<name>.cost.llm-price.defaultPrice': 'limits.<name>.cost.llm-price.prices[]',
  'limits.<name>.overrides[]': 'limits.<name>.plans.<name>',
  'redis.tls': 'upstreams.<name>.tls',
  'etcd.tls': 'upstreams.<name>.tls',
  'rateLimitService.xds.tls': 'upstreams.<name>.tls',
};

/** A setting that has a heading, with its path such as `upstreams.<name>.timeout`. */
interface Entry {
  readonly path: string;
  readonly setting: Setting;
  /** For a group: the paths of the settings that describe its own settings of the same name. */
  readonly models?: readonly string[];
}

/** Returns the sections that describe all settings, by the names of their markers. */
export function settingSections(): Record<string, string> {
  const entries = Object.entries(fileSettings.settings).flatMap(([key, setting]) =>
    entriesOf(key, setting),
  );
  for (const linked of Object.keys(SETTING_LINKS)) {
    const exists = entries.some(({ path }) => path === linked);
    assert(exists, `SETTING_LINKS has the unknown setting ${linked}`);
  }

  const sections = [...Map.groupBy(withoutRepeats(entries), sectionNameOf)].map(
    ([name, members]) => [name, members.map(describe).join('\n\n')],
  );
  return Object.fromEntries(sections);
}

/** Returns the entries of a setting and of all settings in it. */
function entriesOf(path: string, setting: Setting): Entry[] {
  if (REPEATED_GROUPS.includes(path)) return [{ path, setting }];

  const ownPath = setting.kind === 'map' ? `${path}.<name>` : path;
  const own = { path: ownPath, setting };
  const group = setting.kind === 'map' || setting.kind === 'list' ? setting.entry : setting;
  if (group.kind !== 'section') return [own];

  const prefix = setting.kind === 'list' ? `${path}[]` : ownPath;
  const inner = Object.entries(group.settings).flatMap(([key, child]) =>
    entriesOf(`${prefix}.${key}`, child),
  );
  if (prefix in MODEL_GROUPS) return [{ path: prefix, setting }, ...inner];
  // A group with a short form can be written as a value, so it is a setting itself.
  return group.short === undefined ? inner : [own, ...inner];
}

/** Replaces the settings that equal those of their group's model with links from that group. */
function withoutRepeats(entries: readonly Entry[]): Entry[] {
  const descriptions = new Map(entries.map(({ path, setting }) => [path, setting.description]));
  const modelOf = ({ path, setting }: Entry): string | undefined => {
    const group = groupOf(path);
    if (!(group in MODEL_GROUPS)) return undefined;

    const model = MODEL_GROUPS[group] + path.slice(group.length);
    return descriptions.get(model) === setting.description ? model : undefined;
  };

  return entries
    .filter((entry) => modelOf(entry) === undefined)
    .map((entry) => {
      const members = entries.filter(({ path }) => groupOf(path) === entry.path);
      return { ...entry, models: members.flatMap((member) => modelOf(member) ?? []) };
    });
}

/** Returns the path of the group that contains a setting, or an empty string at the top level. */
function groupOf(path: string): string {
  return path.split('.').slice(0, -1).join('.');
}

function sectionNameOf({ path }: Entry): string {
  const [topLevelKey] = path.split(/[.[]/);
  return BLOCKS.find((block) => block === topLevelKey) ?? 'global';
}

/** Returns a heading, which gives the setting an anchor, with its type, default and meaning. */
function describe({ path, setting, models = [] }: Entry): string {
  const page = SETTING_LINKS[path];
  const link = page === undefined ? '' : ` [Details](${posix.relative('docs/reference', page)})`;
  const facts = `*${settingType(setting)}*${defaultOf(setting)}`;
  const repeats =
    models.length > 0 ? ` The settings of this block include ${linksTo(models)}.` : '';
  return [`### ${code(path)}`, facts, setting.description + repeats + link].join('\n\n');
}

/** Lists settings by their last names, with links to their headings. */
function linksTo(paths: readonly string[]): string {
  const links = paths.map((path) => {
    const name = path.slice(path.lastIndexOf('.') + 1);
    const anchor = path.toLowerCase().replaceAll(/[^\w-]/g, '');
    return `[${code(name)}](#${anchor})`;
  });
  return new Intl.ListFormat('en-GB').format(links);
}

function defaultOf(setting: Setting): string {
  if (isRequired(setting)) return ', **required**';

  const written = setting.default;
  if (written === undefined || setting.kind === 'map') return '';
  return `, default ${code(typeof written === 'string' ? written : JSON.stringify(written))}`;
}
