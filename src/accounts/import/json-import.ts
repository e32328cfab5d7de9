/**
 * `PUT /v1/customers`, which replaces many customers as a PUT of each would. It checks all entries
 * before it stores one, and names each invalid entry without its key.
 */
import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import type { FastifyRequest, FastifySchemaValidationError } from 'fastify';
import { Type } from 'typebox';
import type { AdminApp } from '../../admin/admin-server.ts';
import { invalid } from '../../admin/problems.ts';
import { schemaProblemOf } from '../../admin/schema-errors.ts';
import { printable } from '../../base/text/printable.ts';
import { parseClient } from '../../customers/client-id.ts';
import type { Customer } from '../../customers/records/record.ts';
import type { Problem } from '../../http/problems/problem-error.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import { hashText } from '../../request/keys/key-hash.ts';
import { escapeValue } from '../../request/keys/key-text.ts';
import type { AccountsDeps } from '../accounts-deps.ts';
import { operatorOf } from '../accounts-deps.ts';
import type { CustomerChange } from '../customers/customer-rules.ts';
import { CustomerSchema } from '../customers/customer-schema.ts';
import { readName } from '../names/client-name.ts';
import { boundedResponsesOf, changeOptions, closed, withOutcome } from '../route-options.ts';
import { outcomeOf } from '../writes/outcome.ts';
import { write } from '../writes/write.ts';
import { batchOf, checkAll, checkedChange, orRefusal } from './import-batch.ts';
import { membersOf } from './json-members.ts';

/** The most entries in one import. */
const IMPORT_SIZE = 5_000;

/** An error quotes at most this many characters of a label, which may be too long to be valid. */
const MAX_QUOTED_LABEL = 100;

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

// The pattern of `Type.Record` does not match a name with a line break, so its value would pass.
const Customers = Type.Record(Type.String(), CustomerSchema, {
  maxProperties: IMPORT_SIZE,
  additionalProperties: CustomerSchema,
});
const Imported = withOutcome({ imported: Type.Integer() });

/** Adds the route. */
export function jsonImportRoutes(app: AdminApp, deps: AccountsDeps): void {
  const summary = `Import up to ${IMPORT_SIZE} customers`;
  const options = changeOptions('import customers', summary, ['customers'], Imported, {
    body: Type.Object({ customers: Customers }, closed),
    response: boundedResponsesOf(Imported),
  });

  // The schema stops at the first invalid entry, and its error contains the key of that entry.
  app.put('/v1/customers', { ...options, attachValidation: true }, async (request) => {
    const { validationError, bodyJson = '' } = request;
    const [{ instancePath = '' } = {}] = validationError?.validation ?? [];
    const isInEntry = instancePath.startsWith('/customers/');
    if (validationError !== undefined && !isInEntry) throw validationError;

    const entries = entriesOf(bodyJson);
    const prepare = async () => ({ steps: [await changesOf(entries, request, deps)] });
    const written = await write(request, 'bulkReplacement', prepare, deps);
    return { imported: written.updated.length, ...(await outcomeOf(written, deps)) };
  });
}

/** @throws ProblemError with the status of the first invalid entry, and all of them in `errors` */
async function changesOf(
  entries: readonly Entry[],
  request: FastifyRequest,
  deps: AccountsDeps,
): Promise<CustomerChange[]> {
  const hasSchema = request.compileValidationSchema(CustomerSchema);
  const operator = operatorOf(request, deps);
  const nameOf = (entry: Entry) => readName('customer', entry.name, deps);
  const batch = batchOf(entries, labelIn, (entry) => nameOf(entry).id);

  const changes = new Map<string, CustomerChange>();
  const add = (entry: Entry): void => {
    if (!hasSchema(entry.value)) throw new ProblemError(entryProblemOf(hasSchema.errors));
    const fields = entry.value as Customer;
    refuseRepeatedField(entry.json, fields);

    const name = nameOf(entry);
    const { change } = checkedChange(
      { name, fields, mode: 'bulkReplacement', batch },
      operator,
      deps,
    );
    const first = changes.get(name.id) ?? change;
    if (first !== change && !isDeepStrictEqual(first.compute(), fields)) {
      throw invalid(
        `the import names ${name.id} twice, with different values`,
        'keep only one entry for its key',
      );
    }
    changes.set(name.id, first);
  };
  const problemsOf = (entry: Entry): Problem[] => {
    const refusal = orRefusal(() => add(entry));
    return refusal instanceof ProblemError ? [withName(entry, refusal.problem)] : [];
  };

  refuseIfAny((await checkAll(entries, problemsOf, deps.clock)).flat());
  return [...changes.values()];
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

/** The value may not have passed the schema, so the label can have any type. */
function labelIn({ value }: Entry): unknown {
  return (value as { readonly label?: unknown } | null)?.label;
}

/** Describes why the value of an entry does not have the schema of a customer. */
function entryProblemOf(
  errors: readonly FastifySchemaValidationError[] | null | undefined,
): Problem {
  const [error] = errors ?? [];
  const subject = error?.instancePath.slice(1) || 'the value';
  const detail = `${subject} ${error?.message ?? 'is invalid'}`;
  return (error && schemaProblemOf(error, subject)) ?? { status: 400, detail };
}

/** @throws ProblemError 400 if the JSON of a customer gives one field different values */
function refuseRepeatedField(json: string, customer: Customer): void {
  for (const field of membersOf(json)) {
    if (JSON.parse(field.json) === Reflect.get(customer, field.name)) continue;
    throw invalid(`it has the field ${field.name} twice, with different values`, 'keep only one');
  }
}

/** Puts the position, the label and the ID or the hash of an entry in front of its problem. */
function withName(entry: Entry, problem: Problem): Problem {
  const { position, name } = entry;
  const id = parseClient(name);
  const label = labelIn(entry);
  // Some exports use the key as the label of a customer that has no name.
  const key = name.slice(name.indexOf('=') + 1).trim();
  const showsLabel = typeof label === 'string' && !label.includes(key);
  const names = [
    ...(showsLabel ? [JSON.stringify(label.slice(0, MAX_QUOTED_LABEL))] : []),
    'value' in id ? id.value : hashText(escapeValue(name)),
  ];

  const subject = `entry ${position} (${names.join(', ')})`;
  return { ...problem, detail: printable(`${subject}: ${problem.detail}`) };
}

/** @throws ProblemError with the first problem, and a line for each problem in `errors` */
function refuseIfAny(problems: readonly Problem[]): void {
  const [first] = problems;
  if (first === undefined) return;

  const more = problems.length === 1 ? '' : `; errors lists all ${problems.length} invalid entries`;
  const errors = problems.map(({ detail, hint }) => (hint ? `${detail} (${hint})` : detail));
  throw new ProblemError({ ...first, detail: first.detail + more, errors });
}
