import { SluiceError } from '../../core/errors.ts';
import { cutIfLong, hashIfLong } from '../../core/long-text.ts';
import { compileGlob } from '../../core/patterns.ts';

export interface DomainConfig {
  readonly domain: string;
  readonly descriptors: readonly DescriptorConfig[];
}

export interface DescriptorConfig {
  readonly key: string;
  /** `*` matches any text; '': any value */
  readonly value: string;
  readonly limit: RateLimit | undefined;
  readonly descriptors: readonly DescriptorConfig[];
  readonly shadow: boolean;
  readonly quota: boolean;
  readonly detailedMetric: boolean;
  readonly valueToMetric: boolean;
  readonly shareThreshold: boolean;
}

export interface RateLimit {
  readonly units: number;
  /** As in the protocol: the index in {@link UNITS}. */
  readonly unit: number;
  readonly multiplier: number;
  readonly isUnlimited: boolean;
  readonly name: string;
  readonly replaces: readonly string[];
}

export const UNITS = ['UNKNOWN', 'SECOND', 'MINUTE', 'HOUR', 'DAY', 'MONTH', 'YEAR', 'WEEK'];
/** Months have 30 days, years 365. */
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
  /** The limits, one in each line. */
  text = '';
  readonly #domains = new Map<string, Level>();

  /**
   * @param merge whether a domain may exist several times
   * @throws SluiceError if a limit is invalid
   */
  constructor(domains: readonly DomainConfig[], merge: boolean) {
    for (const domain of domains) this.add(domain, merge);
  }

  add({ domain, descriptors }: DomainConfig, merge: boolean): void {
    if (domain === '') throw new SluiceError('SLUICE_CONFIG_INVALID', 'domain is missing');
    if (this.#domains.has(domain) && !merge) {
      throw new SluiceError('SLUICE_CONFIG_INVALID', `duplicate domain ${domain}`);
    }

    const level = this.#domains.get(domain) ?? {
      config: undefined,
      children: new Map(),
      patterns: [],
    };
    this.#domains.set(domain, level);
    this.#addTo(level, descriptors, domain);
  }

  #addTo(
    { children, patterns }: Level,
    configs: readonly DescriptorConfig[],
    parent: string,
  ): void {
    for (const config of configs) {
      const { value, limit, shadow, quota, descriptors } = config;
      const name = nameOf(config);
      const path = `${parent}.${name}`;
      const error = children.has(name) ? 'this descriptor exists twice' : errorOf(config);
      if (error !== undefined) throw new SluiceError('SLUICE_CONFIG_INVALID', `${path}: ${error}`);
      const level: Level = { config, children: new Map(), patterns: [] };
      children.set(name, level);
      if (value.includes('*')) patterns.push({ matches: compileGlob(name), level });
      if (limit !== undefined) {
        const numbers = `unit=${UNITS[limit.unit]} requests_per_unit=${limit.units}`;
        this.text += `${path}: ${numbers}, shadow_mode: ${shadow}, quota_mode: ${quota}\n`;
      }
      this.#addTo(level, descriptors, path);
    }
  }

  /**
   * Returns undefined if no limit applies. Long values are cut or hashed in the result.
   * @param sent the limit that the request has for these entries
   */
  find(domain: string, entries: readonly Entry[], sent: RateLimit | undefined) {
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

    const windowMs = (SECONDS[limit.unit] ?? 0) * limit.multiplier * 1_000;
    const counter = counterOf(domain, steps);
    return { limit, windowMs, shadow, quota, counter, paths: metricPathsOf(steps, detailedMetric) };
  }
}

/** An entry of a request, and the descriptor that it matches unless it has its own limit. */
interface Step {
  readonly entry: Entry;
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

type Entry = Pick<DescriptorConfig, 'key' | 'value'>;

/** A descriptor with those in it, or the descriptors of a domain. */
interface Level {
  readonly config: DescriptorConfig | undefined;
  readonly children: Map<string, Level>;
  readonly patterns: { readonly matches: (name: string) => boolean; readonly level: Level }[];
}

/** Tries the value, then the patterns in the order of the file, then the key alone. */
function childFor({ key, value }: Entry, { children, patterns }: Level): Level | undefined {
  const name = `${key}_${value}`;
  return (
    children.get(name) ?? patterns.find(({ matches }) => matches(name))?.level ?? children.get(key)
  );
}

function nameOf({ key, value }: Entry): string {
  return value === '' ? key : `${key}_${value}`;
}

function errorOf({ key, value, limit, shareThreshold }: DescriptorConfig): string | undefined {
  if (key === '') return 'key is missing';
  if (shareThreshold && !value.includes('*')) return 'share_threshold requires a value with *';
  if (limit === undefined) return undefined;
  const { units, unit, multiplier, isUnlimited, name, replaces } = limit;
  const hasUnit = unit > 0 && unit < UNITS.length;
  if (hasUnit === isUnlimited)
    return 'set a valid unit (second, minute, hour, day, week, month, year) or unlimited';
  const isNumber = [units, multiplier - 1].every(
    (value) => value >= 0 && value < 2 ** 32 && value % 1 === 0,
  );
  if (!isNumber) return 'requests_per_unit and unit_multiplier must be whole numbers below 2^32';
  return replaces.some((other) => other === '' || other === name)
    ? 'replaces must name other limits'
    : undefined;
}
