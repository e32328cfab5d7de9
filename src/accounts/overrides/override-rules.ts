/** The rules for an override of one limit for one key. */

import { withStoredRatesCanonical } from '../../admin/ambiguous-counts.ts';
import { invalid } from '../../admin/problems.ts';
import { shellWord } from '../../base/text/shell-word.ts';
import type { Rate } from '../../base/vocabulary/rates.ts';
import { formatRate, MAX_RATES, TOO_MANY_RATES } from '../../base/vocabulary/rates.ts';
import type { LimitConfig } from '../../config/config.ts';
import { countsMoney } from '../../config/config.ts';
import { validateConfig } from '../../config/load-config.ts';
import type { OverrideId, OverrideRecord } from '../../customers/records/record.ts';
import { hasExpired } from '../../customers/records/record-replica.ts';
import type { AccountState } from '../account-state.ts';
import type { Change } from '../writes/change.ts';
import { checkExpiry, refuse } from '../writes/field-rules.ts';
import { withKeptBurst } from './override-burst.ts';
import { checkOverrideKey } from './override-keys.ts';
import { lastingRatesOf, overrideWarnings, ratesOfRecord } from './override-warnings.ts';

/** What an entrance has parsed. */
export interface OverrideRequest {
  readonly id: OverrideId;
  readonly limit: LimitConfig;
  /** The key as the operator has written it, which may be a credential. */
  readonly key: string;
  readonly value: OverrideRecord;
}

const MAY_BE_DENIED =
  'this override has no effect if a pattern in the configuration file denies the key ' +
  '(the hash of the key does not reveal that)';

/**
 * Returns the change that sets an override. A restore and a rotation copy overrides unchecked.
 * @throws ProblemError 400 if the override is invalid, has no effect, or lifts a monthly quota
 */
export function overrideChange(
  request: OverrideRequest,
  state: AccountState,
): Change<OverrideRecord> {
  const { id, limit, key, value: requested } = request;
  if (limit.deny) {
    throw invalid(
      'a limit that sets deny cannot have overrides',
      'use the except setting of the limit in the configuration file',
    );
  }
  checkOverrideKey(key, id, limit, state);
  checkExpiry(requested, 'the override');
  checkNumbers(withStoredRatesCanonical(requested, state.records.read(id)), limit);
  const ofFile = checkNotDenied(id.limit, key, requested, state);
  requireMonthlyRate(request, state);

  const { value, warnings } = withKeptBurst(id, key, requested, state);
  return {
    id,
    compute: () => value,
    warnings: [...ofFile, ...warnings],
    effects: (before) => overrideWarnings(id, before, value, state),
  };
}

/**
 * An override replaces all rates of its key, so a higher daily rate alone would lift the quota that
 * the customer pays for. A stored override that has already lifted it can still be changed.
 */
function requireMonthlyRate({ id, limit, key, value }: OverrideRequest, state: AccountState): void {
  const isMonthly = ({ calendar }: Rate): boolean => calendar === 'mo';
  const liftsMonth = (override: OverrideRecord = {}): boolean => {
    const rates = ratesOfRecord(override, limit);
    return rates.length > 0 && !rates.some(isMonthly);
  };
  const stored = state.records.overrideOf(id.limit, id.key);
  if (!liftsMonth(value) || liftsMonth(stored) || hasExpired(value, state.clock)) return;

  // A key whose plan only its requests reveal has several lists.
  const lists = lastingRatesOf(limit, key, stored, state);
  const quotas = new Set(lists.map((rates) => rates.filter(isMonthly).map(formatRate)[0]));
  const named = [...quotas].filter((quota) => quota !== undefined);
  if (named.length === 0) return;

  const all = [...[value.rate ?? []].flat(), ...named];
  const flag = shellWord(all.join(','));
  throw invalid(
    `an override replaces all rates of its key, so this one would lift ${named.join(' or ')}`,
    quotas.size === 1
      ? `list the monthly rate, too: --rate ${flag}, or "rate":${JSON.stringify(all)}`
      : "add the monthly rate of the key's plan, or a very high one if that plan has none",
  );
}

/**
 * Checks that a new override would not try to lift a denial in the configuration file.
 * @param text the key as the operator has written it, which may be a credential
 * @returns a warning if a hash leaves that open
 * @throws ProblemError 400 if the file denies the key
 */
function checkNotDenied(
  limit: string,
  text: string,
  { deny }: OverrideRecord,
  { keys }: AccountState,
): string[] {
  // An override that denies the key lifts nothing.
  if (deny) return [];

  const isDenied = keys().lookUp(limit, text, [])?.isDeniedByFile;
  if (isDenied !== 'certainly') return isDenied === 'possibly' ? [MAY_BE_DENIED] : [];

  throw invalid(
    'an override in the configuration file denies this key, and the admin API cannot lift that',
    'change or remove it in the overrides setting of the limit',
  );
}

/** Checks numbers like those of an override in a file, by validating a file with one limit. */
function checkNumbers(
  { expires: _expires, unlessInFile: _unlessInFile, ...numbers }: OverrideRecord,
  { algorithm, rates, max, sharing, calendar }: LimitConfig,
): void {
  // The validation would find this too, but only after it has parsed all rates.
  if (Array.isArray(numbers.rate) && numbers.rate.length > MAX_RATES) refuse(TOO_MANY_RATES);

  const own = rates.length === 0 ? { max } : { rate: rates.map(formatRate) };
  const limit = {
    ...own,
    ...(countsMoney({ rates }) && { cost: 'llm-price' }),
    key: 'path',
    algorithm,
    sharing,
    calendar,
    overrides: [{ ...numbers, key: '/' }],
  };
  const file = { routes: [{ respond: {}, limits: ['limit'] }], limits: { limit } };
  const result = validateConfig(file, '');
  if (!('errors' in result)) return;

  // The sharing of the limit is always an error here, because Redis and peers are left out.
  const error = result.errors.find(({ path }) => path !== 'limits/limit/sharing');
  if (error) throw invalid(error.message, error.hint);
}
