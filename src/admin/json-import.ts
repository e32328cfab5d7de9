/** Checks the entries of `PUT /v1/customers`, and names each invalid entry without its key. */
import { isDeepStrictEqual } from 'node:util';
import { yieldingPages } from '../base/pages.ts';
import { printable } from '../base/text/printable.ts';
import { parseClient } from '../customers/client-id.ts';
import { LabelIndex } from '../customers/records/label-index.ts';
import type { Customer } from '../customers/records/record.ts';
import type { RecordUpdate } from '../customers/records/record-updates.ts';
import type { Problem } from '../http/problems/problem-error.ts';
import { ProblemError } from '../http/problems/problem-error.ts';
import { hashText } from '../request/keys/key-hash.ts';
import { escapeValue } from '../request/keys/key-text.ts';
import type { AdminDeps } from './admin-deps.ts';
import { refuseLabelAsCustomer } from './label-checks.ts';
import { RECORDS_PER_ITERATION } from './record-api.ts';
import { idOfClient, invalid } from './record-checks.ts';

/** An error quotes at most this many characters of a label, which may be too long to be valid. */
const MAX_QUOTED_LABEL = 100;
/** Matches the names that JavaScript moves to the start of an object, whatever their position. */
const INTEGER = /^(?:0|[1-9]\d{0,9})$/;

/** What an import needs in addition to the instance. */
export interface ImportChecks {
  /** Returns why a value does not have the schema of a customer, or undefined if it has. */
  whyMalformed(value: unknown): string | undefined;
  /** @throws ProblemError if the request may not give the customer this value */
  checkScope(client: string, value: Customer): void;
}

/** One property of the object `customers`. */
interface Entry {
  /** The position in the object, starting at 1. It is undefined if it is not known. */
  readonly position: number | undefined;
  /** A key or an ID. */
  readonly name: string;
  readonly value: unknown;
}

/**
 * Returns the changes of an import. Requests are served in between.
 * @throws ProblemError with the status of the first invalid entry, and with all of them in `errors`
 */
export async function checkImport(
  customers: Readonly<Record<string, unknown>>,
  checks: ImportChecks,
  deps: AdminDeps,
): Promise<RecordUpdate<Customer>[]> {
  const entries = entriesOf(customers);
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
  const labels = new LabelIndex();
  await checkEach((entry) => {
    const malformed = checks.whyMalformed(entry.value);
    if (malformed !== undefined) throw invalid(malformed);

    const value = entry.value as Customer;
    const { client } = idOfClient('customer', entry.name, value, deps);
    const earlier = values.get(client);
    if (earlier !== undefined && !isDeepStrictEqual(earlier, value)) {
      throw invalid(
        `the import names ${client} twice, with different values`,
        'keep only one spelling of its key',
      );
    }
    checks.checkScope(client, value);
    values.set(client, value);
    clients.set(entry, client);
    labels.add(client, value);
  });
  await checkEach((entry) => {
    const client = clients.get(entry);
    if (client !== undefined) refuseLabelAsCustomer(entry.name, client, deps, labels);
  });

  refuseIfAny(entries.flatMap((entry) => problems.get(entry) ?? []));
  return Array.from(values, ([client, value]) => ({
    id: { kind: 'customer', client },
    compute: () => value,
  }));
}

function entriesOf(customers: Readonly<Record<string, unknown>>): Entry[] {
  const properties = Object.entries(customers);
  const isInOrder = !properties.some(([name]) => INTEGER.test(name));
  return properties.map(([name, value], i) => ({
    position: isInOrder ? i + 1 : undefined,
    name,
    value,
  }));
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

  const entry = position === undefined ? 'the entry' : `entry ${position}`;
  return { ...problem, detail: printable(`${entry} (${names.join(', ')}): ${problem.detail}`) };
}

/** @throws ProblemError with the first problem, and a line for each problem in `errors` */
function refuseIfAny(problems: readonly Problem[]): void {
  const [first] = problems;
  if (first === undefined) return;

  const more = problems.length === 1 ? '' : `; errors lists all ${problems.length} invalid entries`;
  const errors = problems.map(({ detail, hint }) => (hint ? `${detail} (${hint})` : detail));
  throw new ProblemError({ ...first, detail: first.detail + more, errors });
}
