/** The rules for a customer, which are the same at all entrances, apart from `writes/modes.ts`. */

import { conflict, invalid } from '../../admin/problems.ts';
import type { Config } from '../../config/config.ts';
import { formatPart, formatSource } from '../../config/keys/key-sources.ts';
import { shortenedHashErrorOf } from '../../config/mistakes/copied-keys.ts';
import {
  literalKeyErrorOf,
  missingKeyErrorOf,
  proseKeyErrorOf,
} from '../../config/mistakes/new-keys.ts';
import { customerTextErrorOf } from '../../config/mistakes/stray-text.ts';
import { isSameNumber } from '../../config/mistakes/team-look.ts';
import { isReadFrom } from '../../customers/client-id.ts';
import type { ClientRecordId, Customer } from '../../customers/records/record.ts';
import { hasExpired } from '../../customers/records/record-replica.ts';
import type { Records } from '../../customers/records/records.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { AccountState } from '../account-state.ts';
import type { ClientName } from '../names/client-name.ts';
import { refuseUnclearSource } from '../names/client-name.ts';
import { refuseLabel, requireLabels } from '../names/label-checks.ts';
import type { NewTeams } from '../teams/team-names.ts';
import { checkTeamName } from '../teams/team-names.ts';
import type { Change, FieldChanges } from '../writes/change.ts';
import { withFields } from '../writes/change.ts';
import { checkExpiry, checkPlan, refuse } from '../writes/field-rules.ts';
import type { Mode, RecordState } from '../writes/modes.ts';
import { MODES } from '../writes/modes.ts';
import { customerWarnings } from './customer-warnings.ts';

/** What an entrance has parsed. */
export interface CustomerRequest {
  readonly name: ClientName;
  readonly fields: FieldChanges<Customer>;
  readonly mode: Mode;
  /** The other entries, if the request is an import. */
  readonly batch?: Batch;
}

/** What the entries of one import know about each other. */
export interface Batch {
  readonly teams: NewTeams;
  /** Returns the ID of an entry that has a label, other than the entry with the ID `own`. */
  withLabel(label: string, own: string): string | undefined;
}

/** The change of a customer. */
export interface CustomerChange extends Change<Customer> {
  readonly id: ClientRecordId<'customer'>;
  /** The record whose other fields the change keeps. It may have expired. */
  readonly kept: Customer | undefined;
  compute(): Customer;
}

const REPLACES_EXPIRED =
  'this key had expired, and has not kept its earlier plan, team or label ' +
  '(sluice customer set --expires renews a customer with its fields)';

/** Matches a percent escape other than those that messages recommend, for a space and for `%`. */
const UNCLEAR_ESCAPE = /%(?!20|25)[0-9a-f]{2}/i;

/**
 * Returns the change of a customer. Stored values are not checked again, so a plan that no limit
 * has anymore prevents no other change.
 *
 * @throws ProblemError 400 if the name or a field is invalid. `compute` throws for a refused state
 */
export function customerChange(request: CustomerRequest, state: AccountState): CustomerChange {
  const { name, fields, mode, batch } = request;
  const { records } = state;
  const { refuses = [], keepsFields } = MODES[mode];
  const id = { kind: 'customer', client: name.id } as const;
  const mayCreate = !refuses.includes('new');
  const onlyCreates = refuses.includes('existing');

  // The name is checked first. Errors about fields contain the ID, and the ID of a wrong name can
  // contain an API key.
  if (mayCreate && records.read(id) === undefined) checkNewName(request, state);
  const warnings = checkFields(request, state);
  if (onlyCreates && stateOf(id, records) === 'expired') warnings.push(REPLACES_EXPIRED);

  const readKept = () => (keepsFields ? records.customerEvenIfExpired(name.id) : undefined);
  const kept = readKept();
  return {
    id,
    kept,
    ...(keepsFields && { fields: Object.keys(fields) }),
    compute() {
      const refused = refusedStateOf(id, mode, records);
      if (refused !== undefined) throw refusalOf(refused, request);
      return withFields(readKept() ?? {}, fields);
    },
    warnings,
    // In an import, thousands of customers can share a label on purpose.
    effects: (before, after) =>
      batch || after === null ? [] : customerWarnings(name.id, before ?? kept, after, state),
  };
}

/** Returns the state of a customer in which a mode refuses the change, if there is one. */
function refusedStateOf(id: ClientRecordId, mode: Mode, records: Records): RecordState | undefined {
  const { refuses = [] } = MODES[mode];
  const isRotated = records.ofClient('rotation', id.client) !== undefined;
  if (isRotated && refuses.includes('rotated')) return 'rotated';

  const state = stateOf(id, records);
  return refuses.includes(state) ? state : undefined;
}

function stateOf(id: ClientRecordId, records: Records): RecordState {
  if (records.has(id)) return records.read(id) === undefined ? 'expired' : 'existing';
  return records.isDeleted(id) ? 'removed' : 'new';
}

function refusalOf(state: RecordState, { name, mode }: CustomerRequest): ProblemError {
  const renew = 'renew the customer with sluice customer set --expires';
  if (MODES[mode].isFromSheet) {
    if (state === 'rotated') {
      return invalid('this key has been rotated', 'use its new key, or delete the row');
    }
    if (state === 'expired') {
      return invalid('this customer has expired', `delete the row, or ${renew}`);
    }

    const hint = 'delete the row, or let the key in again with sluice customer add';
    return invalid('this customer was removed', hint);
  }

  if (state === 'existing') {
    return conflict(
      `this key is already registered, as ${name.id}`,
      'change that customer instead',
    );
  }
  if (state === 'rotated') {
    return conflict(
      `this key has been rotated, as ${name.id}`,
      'use a new key; if the old key must work again, run sluice customer unrotate with its ID',
    );
  }
  const hint = state === 'expired' ? `it has expired; send expires, or ${renew}` : undefined;
  return new ProblemError({ status: 404, detail: 'there is no such customer', hint });
}

/**
 * Checks the name of a customer that has no valid record. A rotation also calls it for its new key.
 *
 * @throws ProblemError 400 if the name is a known mistake or a label, and 503 if labels are missing
 */
export function checkNewName(
  { name, mode, batch }: Omit<CustomerRequest, 'fields'>,
  state: AccountState,
): void {
  const { id, client, bare, isLiteral } = name;
  const { records } = state;
  if (isLiteral) refuse(literalKeyErrorOf(client));
  else checkWrittenName(name, state.config());

  if (bare === undefined || records.has({ kind: 'customer', client: id })) return;

  const imported = batch?.withLabel(bare, id);
  refuseLabel({ value: bare, source: client.source, isSecret: isLiteral }, records, imported);
  requireLabels(records);
  if (MODES[mode].isFromSheet) refuse(proseKeyErrorOf(bare));
}

function checkWrittenName({ client, bare }: ClientName, { customers = [] }: Config): void {
  const { source, value } = client;
  refuse(customerTextErrorOf(client) ?? missingKeyErrorOf(client) ?? shortenedHashErrorOf(value));
  if (bare === undefined || source.kind === 'ip') return;

  const prefixes = customers.map((each) => `${formatSource(each)}=`).join(' or ');
  refuseUnclearSource(customers, `write ${prefixes} in front of the value`);

  // Escapes would be decoded, but a key that was copied from a database is meant literally.
  // Cookies and query parameters are decoded in requests too, so they can be pasted as they are.
  if (source.kind === 'cookie' || source.kind === 'query' || !UNCLEAR_ESCAPE.test(bare)) return;
  throw invalid(
    'it is not clear whether a % in this key belongs to the key or begins an escape',
    `write %25 for a % that belongs to the key, or write ${formatSource(source)}= in front of a ` +
      'key with escapes',
  );
}

/** Checks the fields that a request sets, and returns the warnings about them. */
function checkFields(
  { name, fields, mode, batch }: CustomerRequest,
  state: AccountState,
): string[] {
  const value = withFields<Customer>({}, fields);
  const { plan, team } = value;
  if (plan !== undefined) checkPlanOf(name.id, plan, state.config());

  checkExpiry(value, name.id);
  if (!MODES[mode].mayEndCustomer && hasExpired(value, state.clock)) {
    throw invalid('expires is in the past', 'use a time in the future, or remove the customer');
  }

  if (team === undefined) return [];
  if (
    MODES[mode].isFromSheet &&
    isSameNumber(state.records.ofClient('customer', name.id)?.team ?? '', team)
  ) {
    throw invalid(
      'the team is the same number as before in another spelling, as a spreadsheet saves it',
      'format the column as text when you open the file; sluice customer set --team moves a key',
    );
  }
  return checkTeamName(team, name.id, state.records, batch?.teams);
}

/** @throws ProblemError 400 if no limit has the plan, or the client could never get it */
function checkPlanOf(client: string, plan: string, config: Config): void {
  checkPlan(plan, config);

  const { customers = [] } = config;
  if (customers.some((source) => isReadFrom(client, source))) return;
  throw invalid(
    `${client} would never get the plan: customers are identified by ${formatPart(customers)}`,
    'use a single value from that source, or change the customers setting first',
  );
}
