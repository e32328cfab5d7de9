/** Works out what the new key of a rotation inherits from the old key, and what it does not. */

import { conflict } from '../../admin/problems.ts';
import { HASHED } from '../../base/text/key-format.ts';
import type { LimitConfig } from '../../config/config.ts';
import { blockId, clientId, isReadFrom, writtenId } from '../../customers/client-id.ts';
import type { Listing, OverrideId, OverrideRecord } from '../../customers/records/record.ts';
import { blockedTeamOf } from '../../customers/team-blocks.ts';
import type { ProblemError } from '../../http/problems/problem-error.ts';
import type { AccountState } from '../account-state.ts';
import { PAGE_SIZE } from '../route-options.ts';

/** The IDs of the two keys of a rotation. */
export interface KeyPair {
  readonly oldKey: string;
  readonly newKey: string;
}

/** Whether the block of the old key carries over to the new key. */
export type BlockChoice = 'keep' | 'lift';

/** An override of the old key, with the ID that it has for the new key. */
export interface CopiedOverride {
  readonly id: OverrideId;
  readonly value: OverrideRecord;
}

/** The records that the new key gets besides its customer. */
export interface Inheritance {
  readonly block: Listing | undefined;
  readonly overrides: readonly CopiedOverride[];
  /** What applies to the old key, but not to the new key. */
  readonly warnings: readonly string[];
}

const NOTHING_TO_KEEP = 'the old key has no block under this ID, so the new key is not blocked';
const HOW_TO_CHOOSE =
  'for a debt, send block: keep (--keep-block); for a leak, send block: lift (--lift-block)';

/**
 * Returns the records for the new key. A block under another ID of the old key counts, too.
 * @throws ProblemError 409 if the old key is shut out, and the choice is missing or impossible
 */
export async function inheritanceOf(
  keys: KeyPair & { readonly otherOldIds: readonly string[] },
  choice: BlockChoice | undefined,
  state: AccountState,
): Promise<Inheritance> {
  const overrides: CopiedOverride[] = [];
  const warnings: string[] = [];
  for (const limit of state.config().limits.values()) {
    if (!countsBy(limit, keys.oldKey)) continue;

    const copies = await copyOverrides(limit, keys, state);
    overrides.push(...copies.overrides);
    warnings.push(...copies.warnings, ...fileOverrideWarnings(limit, keys, state));
  }

  const blocks = [keys.oldKey, ...keys.otherOldIds].map((id) =>
    state.records.ofClient('block', id),
  );
  const block = blocks.find((each) => each !== undefined);
  const hasDenial = overrides.some(({ value }) => value.deny);
  const isShutOut = checkChoice(keys, choice, { isBlocked: block !== undefined, hasDenial }, state);

  if (isExempt(keys.oldKey, state) && !isExempt(keys.newKey, state)) {
    warnings.push('the old key is exempt from all limits, and the new key is not');
  }
  if (choice === 'keep' && !isShutOut) warnings.push(NOTHING_TO_KEEP);
  if (choice === 'keep') return { block, overrides, warnings };
  return { block: undefined, overrides: overrides.filter(({ value }) => !value.deny), warnings };
}

/** Returns the names of the limits in which the new key of a customer starts with a full quota. */
export function restartedLimits(client: string, state: AccountState): string[] {
  const hasTeam = state.records.customerEvenIfExpired(client)?.team !== undefined;
  const countsKey = ({ key }: LimitConfig): boolean =>
    key.some((sources) => {
      const used = sources.find((each) =>
        each.kind === 'customer' ? hasTeam : isReadFrom(client, each),
      );
      return used !== undefined && used.kind !== 'customer';
    });

  const limits = [...state.config().limits.values()];
  return limits
    .filter((limit) => limit.rates.length > 0 && countsKey(limit))
    .map(({ name }) => name);
}

/** Returns whether a record or the `block` setting names this key itself. */
export function hasBlock(client: string, state: AccountState): boolean {
  return state.records.ofClient('block', client) !== undefined || isInBlockSetting(client, state);
}

/**
 * A block may stand for a leak, which a rotation settles, or for a debt, which it must not settle.
 * @returns whether the old key is shut out
 * @throws ProblemError 409 if the choice is missing or impossible
 */
function checkChoice(
  { oldKey, newKey }: KeyPair,
  choice: BlockChoice | undefined,
  { isBlocked, hasDenial }: { readonly isBlocked: boolean; readonly hasDenial: boolean },
  state: AccountState,
): boolean {
  const isInFile = isShutOutByFile(oldKey, state);
  const isKeyShutOut = isBlocked || hasDenial || isInFile;
  const team = blockedTeamOf(oldKey, state.records, state.config());
  if (!isKeyShutOut && team === undefined) return false;

  if (!isKeyShutOut && choice !== 'keep') {
    throw refusal(
      `the whole team is blocked (${team}), and a rotation does not lift that`,
      'unblock the team first, or send block: keep (--keep-block)',
    );
  }
  if (choice === undefined) {
    throw refusal(
      'the key is blocked or denied, so say whether that carries over to the new key',
      HOW_TO_CHOOSE,
    );
  }
  if (choice === 'keep' && isInFile && !isBlocked && !isShutOutByFile(newKey, state)) {
    throw refusal(
      'the configuration file blocks or denies the key, and a rotation cannot copy that',
      'block the customer with sluice block too, and repeat the rotation',
    );
  }
  return true;
}

function isShutOutByFile(client: string, state: AccountState): boolean {
  const denies = (limit: LimitConfig): boolean => {
    if (limit.key.length > 1) return fileOverridesOf(limit, client, state).some(({ deny }) => deny);
    return state.keys().lookUp(limit.name, writtenId(client), [])?.isDeniedByFile === 'certainly';
  };
  const limits = state.config().limits.values();
  return (
    isInBlockSetting(client, state) || limits.some((each) => countsBy(each, client) && denies(each))
  );
}

function isInBlockSetting(client: string, state: AccountState): boolean {
  return state.config().block.some((each) => blockId(each) === client);
}

function isExempt(client: string, state: AccountState): boolean {
  const isInFile = state.config().exempt.some((each) => clientId(each) === client);
  return isInFile || state.records.ofClient('exemption', client) !== undefined;
}

/** Returns whether some part of a limit's key can be this client. */
function countsBy({ key }: LimitConfig, client: string): boolean {
  return key.flat().some((source) => isReadFrom(client, source));
}

/** Finds the records that override a limit for the old key. */
async function copyOverrides(
  limit: LimitConfig,
  { oldKey, newKey }: KeyPair,
  state: AccountState,
): Promise<Pick<Inheritance, 'overrides' | 'warnings'>> {
  const overrides: CopiedOverride[] = [];
  const warnings = new Set<string>();
  for await (const key of overriddenKeysOf(limit, oldKey, state)) {
    const value = state.records.overrideOf(limit.name, key);
    if (value === undefined) continue;
    if (limit.key.length > 1 && HASHED.test(key)) {
      warnings.add(
        `the limit "${limit.name}" has overrides whose whole key is a hash, so any of them ` +
          'that belongs to the old key was not copied',
      );
      continue;
    }

    const part = partNaming(oldKey, key, limit, state);
    if (part === undefined) continue;

    const isCounted = limit.key[part]?.some((source) => isReadFrom(newKey, source));
    const id = state.recordId(limit.name, withPart(key, part, newKey));
    if (isCounted && id !== undefined) overrides.push({ id, value });
    else
      warnings.add(`the limit "${limit.name}" does not count the new key, so it has no override`);
  }
  return { overrides, warnings: [...warnings] };
}

/** Yields the keys of a limit whose override could belong to a client. */
async function* overriddenKeysOf(
  { name, key }: LimitConfig,
  client: string,
  { records, recordId }: AccountState,
): AsyncGenerator<string> {
  if (key.length === 1) {
    const id = recordId(name, writtenId(client));
    if (id !== undefined) yield id.key;
    return;
  }

  let after: string | undefined = '';
  while (after !== undefined) {
    const page: readonly OverrideId[] = await records.listOverrides(name, after, PAGE_SIZE);
    yield* page.map((each) => each.key);
    after = page[PAGE_SIZE - 1]?.key;
  }
}

/** Warns if the configuration file has an override for the old key, and none for the new key. */
function fileOverrideWarnings(limit: LimitConfig, keys: KeyPair, state: AccountState): string[] {
  const hasOverride = (client: string): boolean => fileOverridesOf(limit, client, state).length > 0;
  if (!hasOverride(keys.oldKey) || hasOverride(keys.newKey)) return [];

  return [
    `the configuration file overrides the limit "${limit.name}" for the old key ` +
      '(add an override for the new key there)',
  ];
}

/** Returns the overrides in the configuration file that name a client. */
function fileOverridesOf(
  limit: LimitConfig,
  client: string,
  state: AccountState,
): LimitConfig['overrides'] {
  // Only a hash of the key is known, so patterns cannot be tried. The hash itself is cheap to find.
  const value = client.slice(client.indexOf('=') + 1);
  return limit.overrides.filter(({ key }) => {
    const id = state.recordId(limit.name, key);
    return id?.key.includes(value) && partNaming(client, id.key, limit, state) !== undefined;
  });
}

/** Returns the position of the part in the ID of a limit's key that stands for a client. */
function partNaming(
  client: string,
  key: string,
  limit: LimitConfig,
  { recordId }: AccountState,
): number | undefined {
  const position = limit.key.findIndex(
    (sources, part) =>
      sources.some((source) => isReadFrom(client, source)) &&
      recordId(limit.name, withPart(key, part, client))?.key === key,
  );
  return position < 0 ? undefined : position;
}

/** Replaces one part of a limit's key with a client. Commas in values are always escaped. */
function withPart(key: string, position: number, client: string): string {
  const parts = key.split(',').map((text, i) => (i === position ? writtenId(client) : text));
  return parts.join(',');
}

function refusal(cause: string, hint: string): ProblemError {
  return conflict(`nothing was changed: ${cause}`, hint);
}
