/**
 * Plans a reload: which changes apply, which require a restart, and how to report them without
 * secrets and keys of clients.
 */
import assert from 'node:assert';
import { isDeepStrictEqual } from 'node:util';
import { SHARINGS } from '../../base/vocabulary/sharings.ts';
import type { Config } from '../config.ts';
import { separateIssuersOf } from '../keys/issuers.ts';
import { fileSettings } from '../schema/file.ts';
import type { Setting, Settings } from '../schema/setting.ts';
import { fieldOf } from '../schema/setting.ts';
import { closedListenersOf } from '../secrets/listener-tokens.ts';
import { formatValue, showFormatted } from '../values/value-types.ts';
import { withLoadedCredentials } from './reloaded-credentials.ts';

/** The configuration to apply, or a one-line error. */
export type ReloadPlan = ValidPlan | { readonly error: string };

interface ValidPlan {
  readonly config: Config;
  readonly changes: readonly ConfigChange[];
}

/** One difference between two configurations. */
export interface ConfigChange {
  /** One line: `limit per-client: rate 100/1m → 200/1m`. */
  readonly text: string;
  /** The change applies only after a restart. */
  readonly needsRestart: boolean;
}

/**
 * Merges the running configuration with a newly loaded one. Settings with `reload: 'restart'` keep
 * their running values, except credentials (see {@link withLoadedCredentials}).
 *
 * `changes` are those since the last loaded configuration, so that changes that require a restart
 * are reported only once. Fails if the sharing strategy of a limit requires a block that did not
 * exist at the start.
 */
export function planReload(
  running: Config,
  loaded: Config,
  changes = diffConfigs(running, loaded),
): ReloadPlan {
  for (const { name, sharing } of loaded.limits.values()) {
    const missing = SHARINGS[sharing].needs.find((block) => running[block] === undefined);
    if (missing === undefined) continue;
    return {
      error: `limit ${name} is shared through ${BLOCKS[missing]}, which requires a restart`,
    };
  }

  if (loaded.jwt !== undefined && running.jwt === undefined) {
    return { error: 'adding the jwt block requires a restart' };
  }
  // Its tokens would stay valid until the restart, and no limit would find their claims.
  const kept = separateIssuersOf(loaded.jwt ?? running.jwt);
  const removed = separateIssuersOf(running.jwt).find((name) => !kept.includes(name));
  if (removed !== undefined) {
    return { error: `removing the issuer ${removed}, or setting its sameAs, requires a restart` };
  }
  if ((loaded.rateLimitService === undefined) !== (running.rateLimitService === undefined)) {
    return { error: 'adding or removing rateLimitService requires a restart' };
  }
  // The running listener may be reachable from other machines, whatever the loaded one is.
  if (running.peers?.secrets && loaded.peers && loaded.peers.secrets === undefined) {
    return { error: 'removing peers.secret requires a restart' };
  }
  if (running.tls?.redirect !== undefined && loaded.tls === undefined) {
    return { error: 'removing tls requires a restart, because the port of tls.redirect is open' };
  }
  if (loaded.routes.length > 0 && running.routes.length === 0) {
    return { error: 'adding routes to a configuration that had none requires a restart' };
  }

  // An extension can also get its data from a server. The loaded file then has none.
  const extensionData = new Map([...running.extensionData, ...loaded.extensionData]);
  const stores = withLoadedCredentials(running, loaded);
  // The listener of a removed block stays until the restart, but its tokens must not.
  const forwardAuth = running.forwardAuth && {
    ...running.forwardAuth,
    tokens: loaded.forwardAuth?.tokens,
  };
  const credentials = { ...stores, forwardAuth };
  const applied = diffConfigs(running, { ...running, ...credentials });
  const config = {
    ...loaded,
    ...keptUntilRestart(running, loaded),
    ...credentials,
    extensionData,
    closedListeners: closedListenersOf(running),
  };
  const plan = { config, changes: markAsApplied(changes, applied) };
  return loaded.tls?.redirect === undefined ? withPublicPortOf(running, plan) : plan;
}

/**
 * Keeps `tls.publicPort` for a redirect that the file no longer has, but that stays open until the
 * restart. The file cannot set the port without the redirect, and browsers would remember a
 * permanent redirect to the default port.
 */
function withPublicPortOf({ tls }: Config, { config, changes }: ValidPlan): ValidPlan {
  if (tls?.redirect === undefined || config.tls === undefined) return { config, changes };

  return {
    config: { ...config, tls: { ...config.tls, publicPort: tls.publicPort } },
    changes: changes.map((change) =>
      change.text.startsWith('tls.publicPort ') ? { ...change, needsRestart: true } : change,
    ),
  };
}

/**
 * Marks the changes that apply although their block requires a restart. Those that have waited for
 * an address since an earlier reload are added.
 */
function markAsApplied(
  changes: readonly ConfigChange[],
  applied: readonly ConfigChange[],
): readonly ConfigChange[] {
  const appliedTexts = new Set(applied.map(({ text }) => text));
  return [
    ...changes.filter(({ text }) => !appliedTexts.has(text)),
    ...applied.map(({ text }) => ({ text, needsRestart: false })),
  ];
}

/**
 * Returns the top-level settings in which something requires a restart, with the running value of
 * each such part. A setting in a section can differ from its section: `admin.token` applies
 * although `admin` requires a restart, and `tls.redirect` waits although `tls` applies.
 */
function keptUntilRestart(running: object, loaded: object): Values {
  const kept: Record<string, unknown> = {};
  for (const [key, setting] of Object.entries<Setting>(fileSettings.settings)) {
    const old = valuesOf(running)[key];
    const now = valuesOf(loaded)[key];
    const isSection = setting.kind === 'section';

    if (setting.reload === 'restart') {
      const isInBoth = isSection && isValues(old) && isValues(now);
      kept[key] = isInBoth ? { ...old, ...valuesWith('immediate', setting.settings, now) } : old;
    } else if (isSection && isValues(now)) {
      kept[key] = { ...now, ...valuesWith('restart', setting.settings, valuesOf(old ?? {})) };
    }
  }
  return kept;
}

/** Returns the values of the settings of a section whose option `reload` has this value. */
function valuesWith(reload: Setting['reload'], settings: Settings, section: Values): Values {
  const selected = Object.entries(settingsWith(reload, settings));
  const fields = selected.map(([key, setting]) => fieldOf(key, setting));
  return Object.fromEntries(fields.map((field) => [field, section[field]]));
}

function settingsWith(reload: Setting['reload'], settings: Settings): Settings {
  return Object.fromEntries(Object.entries(settings).filter(([, each]) => each.reload === reload));
}

/** What messages call the blocks that a sharing strategy can need. */
const BLOCKS = { redis: 'Redis', peers: 'peers', etcd: 'leaders that are registered in etcd' };

/** All differences, in the order of the schema. */
export function diffConfigs(before: Config, after: Config): readonly ConfigChange[] {
  const changes = [...changesIn(fileSettings.settings, before, after, '', false)];
  for (const setting of ['trustedProxies', 'block', 'exempt'] as const) {
    if (isDeepStrictEqual(before.addressFiles[setting], after.addressFiles[setting])) continue;
    changes.push({ text: `files in ${setting} changed`, needsRestart: false });
  }
  for (const name of new Set([...before.extensionData.keys(), ...after.extensionData.keys()])) {
    const isEqual = isDeepStrictEqual(
      before.extensionData.get(name),
      after.extensionData.get(name),
    );
    if (!isEqual) changes.push({ text: `${name} changed`, needsRestart: false });
  }
  return changes;
}

/**
 * Returns the changes of a loaded configuration that still wait for a restart. This is fast for
 * any number of routes, because `running` shares all other settings with `loaded`.
 *
 * @param started the configuration at the start of the process
 * @param running the configuration that {@link planReload} has made of `loaded`
 */
export function pendingChanges(
  started: Config,
  running: Config,
  loaded: Config,
): readonly ConfigChange[] {
  // A reload replaces `xds` as a whole, although an open connection keeps its server and node ID.
  const effective = { ...running, rateLimitService: started.rateLimitService };
  return diffConfigs(effective, loaded).filter(({ needsRestart }) => needsRestart);
}

/** The values of a section, by the names of their fields. */
type Values = Readonly<Record<string, unknown>>;

/** This file walks a configuration along its schema, which says where the sections are. */
function valuesOf(section: unknown): Values {
  assert(isValues(section), 'the value of a section is an object');
  return section;
}

function isValues(value: unknown): value is Values {
  return typeof value === 'object' && value !== null;
}

/** Yields the changes of a section. `prefix` precedes names, such as `limit per-client: `. */
function* changesIn(
  settings: Settings,
  before: unknown,
  after: unknown,
  prefix: string,
  needsRestart: boolean,
): Generator<ConfigChange> {
  for (const [key, setting] of Object.entries(settings)) {
    const field = fieldOf(key, setting);
    const old = writtenValue(valuesOf(before), field);
    const now = writtenValue(valuesOf(after), field);
    const isDelayed = setting.reload === undefined ? needsRestart : setting.reload === 'restart';
    yield* changesOf(setting, old, now, prefix + key, isDelayed);
  }
}

/** Returns the value of a field, but not the `llmTokens` that every cost with `llmPrice` gets. */
function writtenValue(section: Values, field: string): unknown {
  const isImplied = field === 'llmTokens' && section.llmPrice !== undefined;
  return isImplied ? undefined : section[field];
}

function* changesOf(
  setting: Setting,
  old: unknown,
  now: unknown,
  name: string,
  needsRestart: boolean,
): Generator<ConfigChange> {
  if (old === now) return;
  if (setting.secret) {
    const hasChanged = !isDeepStrictEqual(old, now);
    if (hasChanged) yield { text: `${name} ${verbOfChange(old, now)}`, needsRestart };
  } else if (setting.kind === 'section' && old !== undefined && now !== undefined) {
    yield* changesIn(setting.settings, old, now, `${name}.`, needsRestart);
  } else if ('entry' in setting && setting.entry.kind === 'section') {
    yield* changesByName(setting.entry.settings, byName(old), byName(now), name, needsRestart);
  } else {
    const before = format(setting, old);
    const after = format(setting, now);
    if (before !== after) {
      yield { text: `${name} ${describeChange(setting, before, after)}`, needsRestart };
    }

    // A section that is added, such as `tls`, can contain a setting that has to wait.
    if (setting.kind === 'section' && now !== undefined && !needsRestart) {
      yield* changesIn(settingsWith('restart', setting.settings), {}, now, `${name}.`, true);
    }
  }
}

/** Describes the change between two formatted values, without the secrets in URLs. */
function describeChange(setting: Setting, before: string, after: string): string {
  const [old, now] = [before, after].map((formatted) =>
    setting.kind === 'value' ? showFormatted(setting.type, formatted) : formatted,
  );
  // This format is part of the admin API. The dashboard splits it to highlight both values.
  return old === now ? 'changed' : `${old} → ${now}`;
}

/** Describes the change of a secret without its values. */
function verbOfChange(old: unknown, now: unknown): string {
  if (old === undefined) return 'set';
  return now === undefined ? 'removed' : 'changed';
}

type SectionsByName = ReadonlyMap<string, unknown>;

/** Limits and upstreams are a map already. Routes are a list of sections that have a name. */
function byName(sections: unknown): SectionsByName {
  if (sections instanceof Map) return sections;

  assert(Array.isArray(sections), 'sections are in a map or in a list');
  return new Map(sections.map((section) => [section.name, section]));
}

/** Yields the changes of a list or map of sections. `name` is its plural, such as `routes`. */
function* changesByName(
  settings: Settings,
  before: SectionsByName,
  after: SectionsByName,
  name: string,
  needsRestart: boolean,
): Generator<ConfigChange> {
  const noun = name.slice(0, -1);
  for (const [key, now] of after) {
    const old = before.get(key);
    if (old === undefined) yield { text: `${noun} ${key} added`, needsRestart };
    else yield* changesIn(settings, old, now, `${noun} ${key}: `, needsRestart);
  }
  for (const key of before.keys()) {
    if (!after.has(key)) yield { text: `${noun} ${key} removed`, needsRestart };
  }

  const kept = (from: SectionsByName, other: SectionsByName): string =>
    [...from.keys()].filter((key) => other.has(key)).join(' ');
  if (name === 'routes' && kept(before, after) !== kept(after, before)) {
    yield { text: 'order of routes changed', needsRestart };
  }
}

function format(setting: Setting, value: unknown): string {
  if (value === undefined) return setting.unset ?? 'none';
  switch (setting.kind) {
    case 'value':
      return formatValue(setting.type, value);
    case 'list': {
      assert(Array.isArray(value), 'the value of a list is an array');
      const entries = value.map((entry) => format(setting.entry, entry));
      return entries.length === 1 ? String(entries[0]) : `[${entries.join(', ')}]`;
    }
    case 'section':
      return 'on';
    case 'map':
      return JSON.stringify(value);
  }
}
