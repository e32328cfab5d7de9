/**
 * The limits of the rate limit service that Envoy calls. Envoy describes a request by entries,
 * which are pairs of a key and a value, and names a domain, which is a group of limits. Each domain
 * has a tree of descriptors (rules), in which the entries are looked up level by level.
 */
import assert from 'node:assert/strict';
import { SluiceError } from '../../../base/errors.ts';
import { GlobIndex } from '../../../base/text/glob-index.ts';
import { cutIfLong, hashIfLong } from '../../../base/text/long-text.ts';
import { compileGlobPieces } from '../../../base/text/patterns.ts';

/** The limits of one file, or of one resource of an xDS server. */
export interface DomainConfig {
  readonly domain: string;
  readonly descriptors: readonly DescriptorConfig[];
}

/** A rule for one entry of a request. Its `descriptors` are the rules for the next entry. */
export interface DescriptorConfig {
  readonly key: string;
  /** In the value, `*` matches any text. An empty value matches every value. */
  readonly value: string;
  readonly limit: RateLimit | undefined;
  readonly descriptors: readonly DescriptorConfig[];
  /** Whether exceeding the limit is only reported. */
  readonly shadow: boolean;
  /** Whether the limit denies a request only if all other quotas of the request are used up. */
  readonly quota: boolean;
  /** Whether metrics show the values of all entries of the request. */
  readonly detailedMetric: boolean;
  /** Whether metrics show the value of this entry. */
  readonly valueToMetric: boolean;
  /** Whether all values that match a pattern share one counter. */
  readonly shareThreshold: boolean;
}

/** The limit that applies to the entries of a request. */
export interface LimitMatch {
  readonly limit: RateLimit;
  readonly windowMs: number;
  readonly shadow: boolean;
  readonly quota: boolean;
  /** The name of the counter, without the start of its window. */
  readonly counter: string;
  /** The names of the limit in metrics. */
  readonly paths: readonly [withValues: string, withoutValues: string];
}

/** A rate of `units` in `multiplier` times `unit`. */
export interface RateLimit {
  readonly units: number;
  /** The unit of time, as its number in the protocol, which is its index in {@link UNITS}. */
  readonly unit: number;
  readonly multiplier: number;
  readonly isUnlimited: boolean;
  readonly name: string;
  /** The names of limits that do not apply to a request to which this limit applies. */
  readonly replaces: readonly string[];
}

/** The names of the units of time, in the order of their numbers in the protocol. */
export const UNITS = ['UNKNOWN', 'SECOND', 'MINUTE', 'HOUR', 'DAY', 'MONTH', 'YEAR', 'WEEK'];
/** The length of each of {@link UNITS}. Months have 30 days, and years have 365. */
const SECONDS = [0, 1, 60, 3_600, 86_400, 2_592_000, 31_536_000, 604_800];

/**
 * Longer names of counters are hashed. A name with a JWT or a URL is shorter, so it stays the same
 * as in envoyproxy/ratelimit.
 */
const MAX_COUNTER_BYTES = 4_096;
/** In metrics, longer keys and values of requests are cut. */
const MAX_LABEL_LENGTH = 256;
/** Metrics have the labels `key1` and `key2`. */
const LABELED_ENTRIES = 2;

/** Finds the limits of descriptors, like envoyproxy/ratelimit. */
export class LimitTree {
  readonly #configs: DomainConfig[] = [];
  readonly #domains = new Map<string, Level>();
  /** The result of {@link list}. It is built on first use, because few operators ask for it. */
  #listing: string | undefined;

  /**
   * Builds the tree, and validates the limits.
   *
   * @param merge whether a domain may exist several times
   * @throws SluiceError if a limit is invalid
   */
  constructor(domains: readonly DomainConfig[], merge: boolean) {
    for (const domain of domains) this.add(domain, merge);
  }

  /**
   * Adds the limits of a domain.
   *
   * @throws SluiceError if a limit is invalid, or the domain exists and `merge` is false
   */
  add(config: DomainConfig, merge: boolean): void {
    const { domain, descriptors } = config;
    if (domain === '') throw new SluiceError('SLUICE_CONFIG_INVALID', 'domain is missing');
    if (this.#domains.has(domain) && !merge) {
      throw new SluiceError('SLUICE_CONFIG_INVALID', `duplicate domain ${domain}`);
    }

    const root = this.#domains.get(domain) ?? emptyLevel(undefined);
    this.#domains.set(domain, root);
    addChildren(root, descriptors, domain);
    this.#configs.push(config);
    this.#listing = undefined;
  }

  /** Returns the limits, one in each line, in the order in which they were added. */
  list(): string {
    this.#listing ??= this.#configs.map((each) => linesOf(each.descriptors, each.domain)).join('');
    return this.#listing;
  }

  /**
   * Returns the limit of a descriptor, or undefined if no limit applies. Long values are cut or
   * hashed in the result.
   *
   * @param sent the limit that the request has for these entries
   */
  find(
    domain: string,
    entries: readonly DescriptorEntry[],
    sent: RateLimit | undefined,
  ): LimitMatch | undefined {
    let level = this.#domains.get(domain);
    if (level === undefined) return undefined;

    const steps: Step[] = [];
    for (const entry of entries) {
      if (sent === undefined) level = childFor(entry, level);
      if (level === undefined) return undefined;
      steps.push({ entry, config: level.config });
    }

    const {
      limit = sent,
      shadow = false,
      quota = false,
      detailedMetric = true,
    } = level.config ?? {};
    if (limit === undefined) return undefined;

    const unitSeconds = SECONDS[limit.unit] ?? assert.fail('the unit was not validated');
    const windowMs = unitSeconds * limit.multiplier * 1_000;
    const counter = counterOf(domain, steps);
    return { limit, windowMs, shadow, quota, counter, paths: metricPathsOf(steps, detailedMetric) };
  }
}

/** An entry of a request, and the descriptor that it matches unless it has its own limit. */
interface Step {
  readonly entry: DescriptorEntry;
  readonly config: DescriptorConfig | undefined;
}

/** Returns the name in Redis, where the start of the window follows. */
function counterOf(domain: string, steps: readonly Step[]): string {
  let counter = `${domain}_`;
  for (const { entry, config } of steps) {
    counter += config?.shareThreshold ? `${nameOf(config)}_` : `${entry.key}_${entry.value}_`;
  }
  return hashIfLong(counter, MAX_COUNTER_BYTES);
}

/** Returns a path with the values that the configuration wants in metrics, and one without. */
function metricPathsOf(steps: readonly Step[], isDetailed: boolean): readonly [string, string] {
  const withValues: string[] = [];
  const withoutValues: string[] = [];
  for (const { entry, config } of steps.slice(0, LABELED_ENTRIES)) {
    const key = cutIfLong(entry.key, MAX_LABEL_LENGTH);
    const name = config === undefined ? key : nameOf(config);
    const isWanted = isDetailed || config?.valueToMetric === true;
    const showsValue = isWanted && !config?.shareThreshold && entry.value !== config?.value;
    const value = cutIfLong(entry.value, MAX_LABEL_LENGTH);
    withValues.push(showsValue ? nameOf({ key, value }) : name);
    withoutValues.push(name);
  }
  return [withValues.join('.'), withoutValues.join('.')];
}

type DescriptorEntry = Pick<DescriptorConfig, 'key' | 'value'>;

/**
 * A node of the tree. The root of a domain has no `config`. Most nodes have neither children nor
 * patterns, and empty collections would take about 1 kB for each of them.
 */
interface Level {
  readonly config: DescriptorConfig | undefined;
  children: Map<string, Level> | undefined;
  /** The children whose value has a `*`. */
  patterns: GlobIndex<Pattern> | undefined;
}

interface Pattern {
  readonly matches: (name: string) => boolean;
  readonly level: Level;
}

function emptyLevel(config: DescriptorConfig | undefined): Level {
  return { config, children: undefined, patterns: undefined };
}

/**
 * Adds descriptors to a node, and their own descriptors below them.
 *
 * @param path names the node in errors
 * @throws SluiceError if a descriptor is invalid
 */
function addChildren(parent: Level, configs: readonly DescriptorConfig[], path: string): void {
  for (const config of configs) {
    const name = nameOf(config);
    const ownPath = `${path}.${name}`;
    parent.children ??= new Map();
    const error = parent.children.has(name) ? 'this descriptor exists twice' : errorOf(config);
    if (error !== undefined) throw new SluiceError('SLUICE_CONFIG_INVALID', `${ownPath}: ${error}`);

    const level = emptyLevel(config);
    parent.children.set(name, level);
    if (config.value.includes('*')) {
      const pieces = name.split('*');
      parent.patterns ??= new GlobIndex();
      parent.patterns.add(pieces, { matches: compileGlobPieces(pieces), level });
    }
    addChildren(level, config.descriptors, ownPath);
  }
}

/** Tries the value, then the patterns in the order of the file, then the key alone. */
function childFor(
  { key, value }: DescriptorEntry,
  { children, patterns }: Level,
): Level | undefined {
  const name = `${key}_${value}`;
  return (
    children?.get(name) ??
    patterns?.find(name, ({ matches }) => matches(name))?.level ??
    children?.get(key)
  );
}

/** Returns a line for each limit in these descriptors and below them. */
function linesOf(configs: readonly DescriptorConfig[], path: string): string {
  let lines = '';
  for (const config of configs) {
    const { limit, shadow, quota, descriptors } = config;
    const ownPath = `${path}.${nameOf(config)}`;
    if (limit !== undefined) {
      const numbers = `unit=${UNITS[limit.unit]} requests_per_unit=${limit.units}`;
      lines += `${ownPath}: ${numbers}, shadow_mode: ${shadow}, quota_mode: ${quota}\n`;
    }
    lines += linesOf(descriptors, ownPath);
  }
  return lines;
}

function nameOf({ key, value }: DescriptorEntry): string {
  return value === '' ? key : `${key}_${value}`;
}

/** Returns what is wrong with a descriptor, or undefined if it is valid. */
function errorOf({ key, value, limit, shareThreshold }: DescriptorConfig): string | undefined {
  if (key === '') return 'key is missing';
  if (shareThreshold && !value.includes('*')) return 'share_threshold requires a value with *';
  if (limit === undefined) return undefined;

  const { units, unit, multiplier, isUnlimited, name, replaces } = limit;
  const hasUnit = unit > 0 && unit < UNITS.length;
  if (hasUnit === isUnlimited) {
    return 'set a valid unit (second, minute, hour, day, week, month, year) or unlimited';
  }
  if (!isUint32(units) || !isUint32(multiplier - 1)) {
    return 'requests_per_unit and unit_multiplier must be whole numbers below 2^32';
  }
  if (replaces.includes('') || replaces.includes(name)) return 'replaces must name other limits';
  return undefined;
}

function isUint32(value: number): boolean {
  return Number.isInteger(value) && value >= 0 && value < 2 ** 32;
}
