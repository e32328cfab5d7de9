/** Finds settings of a limit that contradict each other or have no effect. */
import type { AlgorithmName, Policy, WindowedPolicy } from '../algorithms/algorithm.ts';
import { ALGORITHM_NAMES, ALGORITHMS, algorithmOf } from '../algorithms/registry.ts';
import { compileGlob, globCovers } from '../core/patterns.ts';
import { isReplicated, SHARINGS } from '../core/sharings.ts';
import type { Rate } from '../core/types.ts';
import { calendarUnitOf, formatRate, withCalendar } from '../core/units.ts';
import { readCidr } from './addresses.ts';
import type { KeySource } from './config.ts';
import { datedRate, sharingOf } from './config.ts';
import type { LimitShape, OverrideShape, PlanShape, ResponseShape } from './schema.ts';
import type { Subject } from './subject.ts';
import { reporter } from './subject.ts';
import { formatPart, formatSource, mayBeMissing } from './value-types.ts';

export function checkLimit(limit: LimitShape, path: string, subject: Subject): void {
  new LimitCheck(limit, path, subject).run();
}

/** Methods name settings by their path within the limit: `overrides/0/rate`. */
class LimitCheck {
  readonly #limit: LimitShape;
  readonly #path: string;
  readonly #subject: Subject;
  /** Whether the limit itself is lower than its cost. Overrides are then not checked for this. */
  #costly = false;

  constructor(limit: LimitShape, path: string, subject: Subject) {
    this.#limit = limit;
    this.#path = path;
    this.#subject = subject;
  }

  run(): void {
    this.#checkKey();
    this.#checkSettings();
    const { rates, burst, overrides, plans, response } = this.#limit;
    this.#checkCalendar();
    if (this.#takes('rate') && rates !== undefined) this.#checkNumbers('', rates, burst);
    for (const [name, plan] of plans) this.#checkOverride(plan, `plans/${name}`);
    for (const [i, override] of overrides.entries())
      this.#checkOverride(override, `overrides/${i}`);
    this.#checkReach();
    this.#checkAddresses();
    if (response !== undefined) checkResponse(response, `${this.#path}/response`, this.#subject);
  }

  #report(setting: string, code: string, message: string, hint: string): void {
    const { places, errors } = this.#subject;
    const path = this.#pathOf(setting);
    // The position is that of the value, or of the surrounding block if the setting is missing.
    const at = setting !== '' && places.written(path) ? places.valueAt(path) : places.keyAt(path);
    errors.add(at, path, { code, message, hint });
  }

  #pathOf(setting: string): string {
    return setting === '' ? this.#path : `${this.#path}/${setting}`;
  }

  #written(setting: string): boolean {
    return this.#subject.places.written(this.#pathOf(setting));
  }

  #checkKey(): void {
    const { key, whenMissing } = this.#limit;
    const seen = new Set<string>();
    for (const [i, part] of key.entries()) {
      const at = this.#written(`key/${i}`) ? `key/${i}` : 'key';
      if (key.length > 1 && part.length === 1 && part[0]?.kind === 'global') {
        const hint = 'remove global, or the other parts';
        this.#report(
          at,
          'global-joined',
          'global has no effect in combination with other parts',
          hint,
        );
      }
      this.#checkAlternatives(part, at);
      const spelling = formatPart(part);
      if (seen.has(spelling))
        this.#report(at, 'duplicate-part', `${spelling} is already in the key`, 'remove it');
      seen.add(spelling);
    }
    if (whenMissing === 'deny' && !key.some(mayBeMissing)) {
      const hint =
        'only headers, cookies, query parameters, fields of the body and certificates can be missing';
      const message = 'whenMissing: deny has no effect: this key is always present';
      this.#report('whenMissing', 'never-missing', message, hint);
    }
  }

  /** Reports the first alternative without effect. */
  #checkAlternatives(part: LimitShape['key'][number], at: string): void {
    const sources = part.map(formatSource);
    for (const [i, source] of sources.entries()) {
      if (sources.indexOf(source) < i) {
        this.#report(at, 'duplicate-part', `${source} is in this part twice`, 'remove one');
        return;
      }
      const present = part.slice(0, i).find((earlier) => !mayBeMissing([earlier]));
      if (present === undefined) continue;
      const message = `${source} is never used: ${formatSource(present)} is always present`;
      this.#report(at, 'idle-alternative', message, `put ${formatSource(present)} last`);
      return;
    }
  }

  /** Finds settings of other algorithms, and missing settings of this one. */
  #checkSettings(): void {
    const { algorithm, rates, max, burst } = this.#limit;
    this.#checkLease();
    for (const other of ALGORITHM_NAMES) {
      if (other === algorithm) continue;
      for (const key of ALGORITHMS[other].settings) {
        if (!this.#written(key)) continue;
        const hint = `${key} belongs to ${other}; remove it, or write algorithm: ${other}`;
        this.#report(key, 'other-algorithm', `${key} is not supported by ${algorithm}`, hint);
      }
    }
    if (this.#takes('rate')) {
      // With max, the algorithm was probably meant to be concurrency, which is already reported.
      if (rates === undefined && max === undefined) {
        this.#report(
          '',
          'missing-rate',
          `a ${algorithm} limit requires a rate`,
          'for example rate: 100/1m',
        );
      }
      if (this.#takes('burst') && burst !== undefined && (rates?.length ?? 0) > 1)
        this.#burstWithRates('burst');
    } else if (rates !== undefined) {
      const hint = 'concurrency counts requests in progress: set max, or use another algorithm';
      this.#report('rate', 'other-algorithm', `rate is not supported by ${algorithm}`, hint);
    } else if (max === undefined) {
      this.#report('', 'missing-max', `a ${algorithm} limit requires max`, 'for example max: 10');
    }
  }

  /** Checks the rates that follow the calendar, and whether the limit supports them. */
  #checkCalendar(): void {
    const { algorithm, calendar, plans, overrides } = this.#limit;
    const all = [this.#limit, ...plans.values(), ...overrides].flatMap(
      (numbers) => numbers.rates ?? [],
    );
    const wrong = calendar && all.find((rate) => withCalendar(rate) === undefined);
    const sharing = sharingOf(this.#limit, this.#subject.file);
    const report = (message: string, hint: string): void =>
      this.#report(calendar ? 'calendar' : 'rate', 'bad-calendar', message, hint);
    if (wrong !== undefined) {
      report(
        `${formatRate(wrong)} does not fit the calendar`,
        'use 1d, 1w or 1mo, or a window below one day',
      );
    } else if (all.every((rate) => datedRate(rate, this.#limit).calendar === undefined)) {
      if (calendar)
        report('calendar has no effect', 'it applies to rates per 1d, 1w or 1mo; remove it');
    } else if (algorithm === 'token-bucket') {
      report('token-bucket does not support the calendar', 'use algorithm: fixed-window');
    } else if (isReplicated(sharing)) {
      report(
        `sharing: ${sharing} does not support the calendar`,
        'use sharing: redis or random-leaders',
      );
    }
  }

  /** Whether the limit's algorithm has this setting. */
  #takes(key: string): boolean {
    const { algorithm } = this.#limit;
    return key === 'rate' ? hasCounter(algorithm) : ALGORITHMS[algorithm].settings.includes(key);
  }

  #checkLease(): void {
    const { algorithm, lease } = this.#limit;
    if (lease === 'none') return;
    const leasable = ALGORITHM_NAMES.filter((name) => 'bucketMs' in ALGORITHMS[name]);
    if (!leasable.includes(algorithm)) {
      const hint = `lease: auto belongs to ${leasable.join(' and ')}; remove it`;
      this.#report(
        'lease',
        'other-algorithm',
        `lease: auto is not supported by ${algorithm}`,
        hint,
      );
    } else if (!SHARINGS[sharingOf(this.#limit, this.#subject.file)].isRemote) {
      const hint = 'remove it, or share the limit through Redis or leaders';
      this.#report(
        'lease',
        'idle-lease',
        'lease: auto has no effect: all decisions on this limit are made in memory',
        hint,
      );
    }
  }

  #burstWithRates(setting: string): void {
    const hint = 'with several rates, the count of each rate is its burst';
    this.#report(setting, 'burst-with-rates', 'burst cannot be combined with several rates', hint);
  }

  /**
   * Checks numbers against each other, the algorithm and the cost.
   * @param override path of their override; '': the limit itself
   */
  #checkNumbers(override: string, rates: readonly Rate[], burst: number | undefined): void {
    const prefix = override === '' ? '' : `${override}/`;
    const at = (i: number): string =>
      [`${prefix}rate/${i}`, `${prefix}rate`, `${prefix}burst`].find((key) => this.#written(key)) ??
      override;
    // Several rates with a burst are an error already.
    const numbers = { ...this.#limit, rates, burst: rates.length > 1 ? undefined : burst, max: 1 };
    const policies = ALGORITHMS[this.#limit.algorithm]
      .policies(numbers)
      .map((policy, i): Policy => {
        const { count, windowMs, calendar } = datedRate(rates[i] as Rate, this.#limit);
        return calendar === undefined
          ? policy
          : { algorithm: 'calendar-window', limit: count, windowMs, end: 0 };
      });
    const counted = policies.filter((policy) => 'windowMs' in policy);
    let costly = false;
    for (const [i, policy] of counted.entries()) {
      const problem = algorithmOf(policy).problem?.(policy);
      if (problem !== undefined) this.#report(at(i), 'beyond-exact', problem.message, problem.hint);
      costly = this.#checkCost(override, policy) || costly;
    }
    if (!costly) this.#checkRatesAgainstEachOther(counted, at);
  }

  #checkCost(override: string, policy: WindowedPolicy): boolean {
    const { request: cost } = this.#limit.cost;
    const capacity = algorithmOf(policy).capacity(policy);
    if (typeof cost !== 'number' || cost <= capacity) return false;
    if (this.#costly) return true;
    this.#costly = override === '';
    const setting = capacity === policy.limit ? rateOf(policy) : `a burst of ${capacity}`;
    // Reported at the override, unless the limit itself is too low.
    const where = override || (this.#written('cost') ? 'cost' : 'burst');
    const hint = `the cost is ${cost}; lower it, or raise the limit`;
    this.#report(
      where,
      'cost-too-high',
      `every request would be denied: its cost exceeds ${setting}`,
      hint,
    );
    return true;
  }

  /** Reports only rates that have no effect for any sequence of requests. */
  #checkRatesAgainstEachOther(
    policies: readonly WindowedPolicy[],
    at: (i: number) => string,
  ): void {
    for (const [i, policy] of policies.entries()) {
      const rate = rateOf(policy);
      if (policies.slice(0, i).some((other) => other.windowMs === policy.windowMs)) {
        const hint = 'keep the lower one';
        this.#report(
          at(i),
          'same-window',
          `there is already a rate with the window of ${rate}`,
          hint,
        );
        continue;
      }
      const strict = policies.find(
        (other) =>
          other.windowMs !== policy.windowMs && algorithmOf(policy).isRedundant(policy, other),
      );
      if (strict === undefined) continue;
      const message = `${rate} has no effect: ${rateOf(strict)} always denies first`;
      this.#report(at(i), 'idle-rate', message, 'remove it, or make it stricter');
    }
  }

  /** @param at path of the override: `overrides/0` */
  #checkOverride(override: PlanShape | OverrideShape, at: string): void {
    const { algorithm, rates: ownRates = [], burst: ownBurst } = this.#limit;
    const { rates, burst, max, unlimited, deny } = override;
    const number = rates
      ? 'rate'
      : burst !== undefined
        ? 'burst'
        : max !== undefined
          ? 'max'
          : undefined;
    const foreign =
      [number, burst !== undefined && 'burst'].find((key) => key && !this.#takes(key)) || undefined;
    const whole = deny ? 'deny' : unlimited ? 'unlimited' : undefined;
    if (deny && unlimited) {
      this.#report(
        `${at}/deny`,
        'unlimited-numbers',
        'deny and unlimited contradict each other',
        'remove one',
      );
    } else if (number === undefined && whole === undefined) {
      // The plan has the numbers of the limit.
      if ('name' in override) return;
      const hint = 'set rate, burst, max, unlimited: true or deny: true';
      this.#report(at, 'empty-override', 'this override has no effect', hint);
    } else if (number !== undefined && whole !== undefined) {
      const message = `${number} has no effect in an override with ${whole}: true`;
      this.#report(`${at}/${number}`, 'unlimited-numbers', message, `remove ${number} or ${whole}`);
    } else if (foreign !== undefined) {
      const owner = ALGORITHM_NAMES.find((name) => ALGORITHMS[name].settings.includes(foreign));
      const hint = `${foreign} belongs to ${owner ?? 'the other algorithms'}`;
      this.#report(
        `${at}/${foreign}`,
        'other-algorithm',
        `${foreign} is not supported by ${algorithm}`,
        hint,
      );
    } else if (burst !== undefined && (rates ?? ownRates).length > 1) {
      this.#burstWithRates(`${at}/burst`);
    } else if (number !== undefined && this.#takes('rate')) {
      this.#checkNumbers(at, rates ?? ownRates, burst ?? ownBurst);
    }
  }

  /**
   * Finds overrides that are hidden by earlier ones, and patterns that match every key. Messages do
   * not contain the keys, which may be credentials.
   */
  #checkReach(): void {
    const { places, errors } = this.#subject;
    const exact = new Map<string, number>();
    const patterns: { readonly key: string; readonly index: number }[] = [];
    for (const [index, { key, unlimited }] of this.#limit.overrides.entries()) {
      const at = `overrides/${index}/key`;
      const hiding =
        exact.get(key) ?? patterns.find((earlier) => globCovers(earlier.key, key))?.index;
      if (hiding !== undefined) {
        const { line } = errors.position(places.valueAt(this.#pathOf(`overrides/${hiding}/key`)));
        const hint = 'the first matching pattern applies; put the more specific one first';
        this.#report(
          at,
          'hidden-override',
          `the override in line ${line} matches these keys first`,
          hint,
        );
      } else if (/^\*+$/.test(key)) {
        const message = unlimited
          ? 'this limit has no effect: the override * exempts every key'
          : 'the numbers of the limit have no effect: the override * matches every key';
        this.#report(
          at,
          'never-denies',
          message,
          'set the numbers in the limit, or narrow the pattern',
        );
      }
      // Only patterns are compared one by one, because a file may have thousands of keys.
      if (key.includes('*')) patterns.push({ key, index });
      else if (!exact.has(key)) exact.set(key, index);
    }
  }

  /**
   * Finds overrides that no key can match, because only one of the two has an address in a part.
   */
  #checkAddresses(): void {
    const { key, overrides } = this.#limit;
    for (const [index, override] of overrides.entries()) {
      const report = (why: string, hint: string): void =>
        this.#report(
          `overrides/${index}/key`,
          'idle-override',
          `no key matches this override: ${why}`,
          hint,
        );
      const parts = key.length === 1 ? [override.key] : override.key.split(',');
      if (parts.length !== key.length) {
        if (override.key.includes('*') || override.key.startsWith('sha256=')) continue;
        const why = `it has ${parts.length} ${parts.length === 1 ? 'part' : 'parts'}, and keys have ${key.length}`;
        report(why, 'separate the parts with commas, and use * for any value');
        continue;
      }
      for (const [i, part] of parts.entries()) {
        const ipAt = key[i]?.findIndex(({ kind }) => kind === 'ip') ?? -1;
        if (
          key[i]?.length === 1 &&
          key[i]?.[0]?.kind === 'global' &&
          !compileGlob(part)('global')
        ) {
          report(
            'all requests have the key global',
            'to block or exempt a client on all limits, use block or exempt',
          );
        }
        if (ipAt === -1) continue;
        const tagged = part.startsWith('ip=');
        if (ipAt > 0 && !tagged) {
          if (!('value' in readCidr(part))) continue;
          report(
            'the address needs the prefix ip=, because ip is not the first alternative',
            'add ip=',
          );
        } else if (ipAt === 0 && tagged) {
          report('keys of the first alternative have no prefix ip=', 'remove ip=');
        } else if (!isAddressPattern(tagged ? part.slice(3) : part)) {
          report(
            'it is not an address',
            'write an address, a block such as 10.0.0.0/8, or a pattern such as 10.*',
          );
        } else if (ipAt > 0 && override.deny) {
          const path = this.#pathOf(`overrides/${index}`);
          this.#subject.warnings.add(this.#subject.places.valueAt(path), path, {
            code: 'evadable-block',
            message: `these clients are only blocked without ${formatSource(key[i]?.[0] as KeySource)}`,
            hint: 'to block them on all routes, whatever they send, use the setting block',
          });
        }
      }
    }
  }
}

const hasCounter = (algorithm: AlgorithmName): boolean => 'decide' in ALGORITHMS[algorithm];

const rateOf = ({ algorithm, limit, windowMs }: WindowedPolicy): string =>
  formatRate({
    count: limit,
    windowMs,
    ...(algorithm === 'calendar-window' && { calendar: calendarUnitOf(windowMs) }),
  });

function isAddressPattern(text: string): boolean {
  return text.includes('*') ? /^[0-9a-f.:/*]+$/.test(text) : 'value' in readCidr(text);
}

/** Headers that Sluice sets itself, in lower case. */
const RESERVED =
  /^(?:connection|content-length|date|keep-alive|ratelimit.*|retry-after|trailer|transfer-encoding|upgrade|vary|via)$/;

const MEDIA_TYPE = /^[\w.+-]+\/[\w.+-]+(?: *; *[\w-]+=(?:[\w.+-]+|"[^"]*"))*$/;

/** @param path of the block */
function checkResponse(response: ResponseShape, path: string, subject: Subject): void {
  const { atKey } = reporter(subject, 'response-header');
  for (const name of Object.keys(response.headers)) {
    const lower = name.toLowerCase();
    const at = `${path}/headers/${name}`;
    if (lower === 'content-type')
      atKey(at, `${name} cannot be set here`, 'set contentType instead');
    else if (RESERVED.test(lower))
      atKey(at, `${name} is set by Sluice and cannot be configured`, 'remove it');
  }
  checkBody(response, path, subject);
  if (response.body !== undefined || subject.places.written(`${path}/contentType`)) return;
  if (Object.keys(response.headers).length > 0) return;
  reporter(subject, 'idle-response').atValue(
    path,
    'this response has no effect',
    'add body or headers, or remove it',
  );
}

/**
 * Checks a configured body and its type.
 * @param path of the block
 */
export function checkBody(
  { contentType, body }: Pick<ResponseShape, 'contentType' | 'body'>,
  path: string,
  subject: Subject,
): void {
  const { places } = subject;
  const at = `${path}/contentType`;
  if (body === undefined) {
    if (!places.written(at)) return;
    reporter(subject, 'idle-response').atValue(
      at,
      'contentType has no effect without a body',
      'add body, or remove it',
    );
  } else if (!MEDIA_TYPE.test(contentType)) {
    const message = `${places.show(at, contentType)} is not a media type`;
    reporter(subject, 'bad-media-type').atValue(
      at,
      message,
      'write application/json or text/plain, for example',
    );
  } else if (/[/+]json\b/i.test(contentType)) {
    const error = jsonError(body);
    const hint = 'fix it, or set contentType: text/plain';
    if (error === undefined) return;
    reporter(subject, 'bad-json').atValue(
      `${path}/body`,
      `the body is not valid JSON${error}`,
      hint,
    );
  }
}

/**
 * The position of the first JSON error: ` from character 17`, or '' if it is unknown. undefined:
 * valid JSON.
 */
function jsonError(body: string): string | undefined {
  try {
    // As long as the placeholder, so that the position is correct.
    JSON.parse(body.replaceAll('{retryAfter}', '1'.padEnd(12)));
    return undefined;
  } catch (error) {
    // The rest of the message may contain a secret from the environment.
    const position = /at position (\d+)/.exec(String(error))?.[1];
    return position === undefined ? '' : ` from character ${Number(position) + 1}`;
  }
}
