/** Checks the entries of `PUT /v1/customers`, and names each invalid entry without its key. */

import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import type { AdminDeps } from '../../admin/admin-deps.ts';
import { invalid } from '../../admin/problems.ts';
import { yieldingPages } from '../../base/pages.ts';
import { printable } from '../../base/text/printable.ts';
import { parseClient } from '../../customers/client-id.ts';
import { comparableLabel } from '../../customers/records/labels.ts';
import { NameIndex } from '../../customers/records/name-index.ts';
import type { Customer } from '../../customers/records/record.ts';
import type { RecordUpdate } from '../../customers/records/record-updates.ts';
import type { Problem } from '../../http/problems/problem-error.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import { hashText } from '../../request/keys/key-hash.ts';
import { escapeValue } from '../../request/keys/key-text.ts';
import { refuseLabelAsCustomer, requireLabels } from '../customers/label-checks.ts';
import { RECORDS_PER_ITERATION } from '../record-api.ts';
import { checkAccents, idOfClient } from '../record-checks.ts';
import { membersOf } from './json-members.ts';

/** The most entries in one import. */
export const IMPORT_SIZE = 5_000;
/** An error quotes at most this many characters of a label, which may be too long to be valid. */
const MAX_QUOTED_LABEL = 100;

/** What an import needs in addition to the instance. */
export interface ImportChecks {
  /** Returns why a value does not have the schema of a customer, or undefined if it has. */
  whyMalformed(value: unknown): Problem | undefined;
  /** @throws ProblemError if the request may not give the customer this value */
  checkScope(client: string, value: Customer): void;
}

/** One property of the object `customers`. */
interface Entry {
  /** The position in the object, starting at 1. */
  readonly position: number;
  /** A key or an ID. */
  readonly name: string;
  readonly value: unknown;
  /** The value as it is written. */
  readonly json: string;
}

/** The changes of an import, and the bytes that they add to the records. */
export interface CheckedImport {
  readonly updates: RecordUpdate<Customer>[];
  readonly growth: number;
}

/**
 * Returns the changes of an import. Requests are served in between.
 * @param bodyJson the body of the request, whose only field is the object `customers`
 * @throws ProblemError with the status of the first invalid entry, and with all of them in `errors`
 */
export async function checkImport(
  bodyJson: string,
  checks: ImportChecks,
  deps: AdminDeps,
): Promise<CheckedImport> {
  const entries = entriesOf(bodyJson);
  const problems = new Map<Entry, Problem>();
  const checkEach = async (check: (entry: Entry) => void): Promise<void> => {
    for await (const page of yieldingPages(deps.clock, entries, RECORDS_PER_ITERATION)) {
      for (const entry of page) {
        try {
          if (!problems.has(entry)) check(entry);
        } catch (error) {
          if (!(error instanceof ProblemError)) throw error;
          problems.set(entry, withName(entry, error.problem));
        }
      }
    }
  };

  const values = new Map<string, Customer>();
  const clients = new Map<Entry, string>();
  const labels = new NameIndex(comparableLabel, (client) => values.get(client)?.label);
  const teams = new Set<string>();
  let growth = 0;
  await checkEach((entry) => {
    const malformed = checks.whyMalformed(entry.value);
    if (malformed !== undefined) throw new ProblemError(malformed);

    const value = entry.value as Customer;
    refuseRepeatedField(entry.json, value);
    const { client } = idOfClient('customer', entry.name, value, deps);
    const earlier = values.get(client);
    if (earlier !== undefined && !isDeepStrictEqual(earlier, value)) {
      throw invalid(
        `the import names ${client} twice, with different values`,
        'keep only one entry for its key',
      );
    }
    checkAccents(value, deps, teams);
    checks.checkScope(client, value);
    if (earlier === undefined)
      growth += deps.recordRoom.growthOf({ kind: 'customer', client }, value);
    values.set(client, value);
    clients.set(entry, client);
    labels.add(client, value.label);
  });
  await checkEach((entry) => {
    const client = clients.get(entry);
    if (client !== undefined) refuseLabelAsCustomer(entry.name, client, deps, labels);
  });

  refuseIfAny(entries.flatMap((entry) => problems.get(entry) ?? []));
  for (const { name } of entries) requireLabels(name, deps);

  const updates = Array.from(
    values,
    ([client, value]): RecordUpdate<Customer> => ({
      id: { kind: 'customer', client },
      compute: () => value,
    }),
  );
  return { updates, growth };
}

/**
 * Reads the entries from the JSON, because the parsed body has only the last of two equal names.
 * @throws ProblemError 400 if there are several lists, or too many entries
 */
function entriesOf(bodyJson: string): Entry[] {
  const [customers, another] = membersOf(bodyJson);
  assert(customers !== undefined, 'the schema requires the field customers');
  if (another !== undefined) {
    throw invalid('the body has the field customers twice', 'put all entries into one object');
  }

  const members = membersOf(customers.json)
    .take(IMPORT_SIZE + 1)
    .toArray();
  if (members.length > IMPORT_SIZE) {
    throw invalid(`the import has more than ${IMPORT_SIZE} entries`, 'split it into several');
  }
  return members.map(({ name, json }, i) => ({
    position: i + 1,
    name,
    json,
    value: JSON.parse(json),
  }));
}

/** @throws ProblemError 400 if the JSON of a customer gives one field different values */
function refuseRepeatedField(json: string, customer: Customer): void {
  for (const field of membersOf(json)) {
    if (JSON.parse(field.json) === Reflect.get(customer, field.name)) continue;
    throw invalid(`it has the field ${field.name} twice, with different values`, 'keep only one');
  }
}

/** Puts the position, the label and the ID or the hash of an entry in front of its problem. */
function withName({ position, name, value }: Entry, problem: Problem): Problem {
  const id = parseClient(name);
  const label = (value as { readonly label?: unknown } | null)?.label;
  // Some exports use the key as the label of a customer that has no name.
  const key = name.slice(name.indexOf('=') + 1).trim();
  const showsLabel = typeof label === 'string' && !label.includes(key);
  const names = [
    ...(showsLabel ? [JSON.stringify(label.slice(0, MAX_QUOTED_LABEL))] : []),
    'value' in id ? id.value : hashText(escapeValue(name)),
  ];

  const entry = `entry ${position} (${names.join(', ')})`;
  return { ...problem, detail: printable(`${entry}: ${problem.detail}`) };
}

/** @throws ProblemError with the first problem, and a line for each problem in `errors` */
function refuseIfAny(problems: readonly Problem[]): void {
  const [first] = problems;
  if (first === undefined) return;

  const more = problems.length === 1 ? '' : `; errors lists all ${problems.length} invalid entries`;
  const errors = problems.map(({ detail, hint }) => (hint ? `${detail} (${hint})` : detail));
  throw new ProblemError({ ...first, detail: first.detail + more, errors });
}
