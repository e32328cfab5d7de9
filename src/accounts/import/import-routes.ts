/**
 * The route behind `sluice customer import`. It takes one batch of a file, because a request for
 * 100,000 customers would block the event loop and outlast every timeout. The command therefore
 * sends all batches as a dry run first, and only then stores them.
 */

import { Type } from 'typebox';
import type { AdminApp } from '../../admin/admin-server.ts';
import { invalid } from '../../admin/problems.ts';
import type { RecordValue } from '../../customers/records/record.ts';
import type { AccountsDeps } from '../accounts-deps.ts';
import { operatorOf } from '../accounts-deps.ts';
import { CustomerPatch, CustomerSchema } from '../customers/customer-schema.ts';
import { boundedResponsesOf, changeOptions, closed, Outcome } from '../route-options.ts';
import { TeamEffects } from '../teams/team-effects.ts';
import { MAX_TEAM_NAME_LENGTH } from '../teams/team-names.ts';
import type { Change } from '../writes/change.ts';
import { write } from '../writes/write.ts';
import type { CheckedEntry } from './import-checks.ts';
import { checkEntries } from './import-checks.ts';
import { MAX_BATCH_ENTRIES, MAX_IMPORTED_KEY_LENGTH } from './import-entries.ts';

function customerName(description: string) {
  return Type.Optional(Type.String({ description, maxLength: MAX_IMPORTED_KEY_LENGTH }));
}

const ImportedCustomer = Type.Object(
  {
    key: customerName('The literal API key, without escapes.'),
    sha256: customerName('The SHA-256 of the key, in hexadecimal or Base64.'),
    id: customerName('The ID of the customer, as a list shows it.'),
    ...CustomerPatch.properties,
  },
  {
    ...closed,
    description: 'Needs `key`, `sha256` or `id`. A missing field is kept, and `null` removes it.',
  },
);

const { label, plan, firstDay } = CustomerSchema.properties;
const ImportedTeam = Type.Object(
  { name: Type.String({ maxLength: MAX_TEAM_NAME_LENGTH }), label, plan, firstDay },
  { ...closed, description: 'A missing field is kept.' },
);

const AddedBytes = Type.Optional(
  Type.Integer({
    minimum: 0,
    description:
      'The bytes that the dry runs so far would add to the records. Send the number from each ' +
      'response with the next dry run, to check whether all batches fit together.',
  }),
);

const Batch = Type.Object(
  {
    teams: Type.Optional(Type.Array(ImportedTeam, { maxItems: MAX_BATCH_ENTRIES })),
    customers: Type.Optional(Type.Array(ImportedCustomer, { maxItems: MAX_BATCH_ENTRIES })),
    source: Type.Optional(
      Type.String({ description: 'A source in the setting `customers`. Default: the first one.' }),
    ),
    dryRun: Type.Optional(
      Type.Boolean({ description: 'Stores nothing, and reports invalid entries in the results.' }),
    ),
    addedBytes: AddedBytes,
    more: Type.Optional(
      Type.Boolean({
        description:
          'Another batch follows. An instance without Redis then responds before it has saved ' +
          'this batch to its disk.',
      }),
    ),
  },
  closed,
);

const Results = Type.Array(
  Type.Object({
    result: Type.Enum(['added', 'changed', 'unchanged', 'invalid']),
    client: Type.Optional(Type.String({ description: 'The ID of the customer or team.' })),
    set: Type.Optional(Type.Array(Type.String(), { description: 'The changed fields.' })),
    cleared: Type.Optional(Type.Array(Type.String(), { description: 'The removed fields.' })),
    error: Type.Optional(Type.String({ description: 'Why the entry is invalid.' })),
    warnings: Type.Optional(
      Type.Array(Type.String(), {
        description: 'Why a valid entry has no effect, or why its requests are denied.',
      }),
    ),
    firstMonths: TeamEffects.properties.firstMonths,
  }),
  { description: 'One result for each entry, in the same order.' },
);
const Imported = Type.Object({
  teams: Results,
  customers: Results,
  addedBytes: AddedBytes,
  ...Outcome.properties,
});

/** Adds the route that checks, or checks and stores, a batch of teams and customers. */
export function importRoutes(app: AdminApp, deps: AccountsDeps): void {
  const summary = `Add or change up to ${MAX_BATCH_ENTRIES} customers and teams, or check them`;
  const options = changeOptions('import batch', summary, ['customers'], Imported, {
    body: Batch,
    response: boundedResponsesOf(Imported),
  });

  app.post('/v1/customers/import', options, async (request) => {
    const { body } = request;
    const prepare = async () => {
      const { teams, customers } = await checkEntries(body, operatorOf(request, deps), deps);
      // Teams come first, so that no key is served without the plan of its team.
      const steps = body.dryRun
        ? []
        : [changesOf(teams, 'teams'), changesOf(customers, 'customers')];
      // Each save rewrites all records, so a save for each batch would take quadratic time.
      return { teams, customers, steps, skipsSave: body.dryRun === true || body.more === true };
    };
    const { plan, saveWarnings } = await write(request, 'import', prepare, deps);
    const results = {
      teams: plan.teams.map(({ result }) => result),
      customers: plan.customers.map(({ result }) => result),
    };
    // The results already have the warnings about records, so only a failed save is added.
    if (!body.dryRun) return { ...results, warning: saveWarnings[0] };

    const changes = [...plan.teams, ...plan.customers].flatMap(({ change }) => change ?? []);
    const addedBytes = (body.addedBytes ?? 0) + deps.recordRoom.growthOfAll(changes);
    deps.recordRoom.checkImport(addedBytes);
    return addedBytes === 0 ? results : { ...results, addedBytes };
  });
}

/** @throws ProblemError 400 if an entry is invalid, or repeats the client of an earlier entry */
function changesOf(checked: readonly CheckedEntry[], list: string): Change<RecordValue>[] {
  const clients = new Set<string | undefined>();
  for (const [i, { result }] of checked.entries()) {
    const repetition = clients.has(result.client) ? 'it is a duplicate (keep only one)' : undefined;
    const error = result.error ?? repetition;
    if (error !== undefined) throw invalid(`${list}[${i}] is invalid: ${error}`);
    clients.add(result.client);
  }
  return checked.flatMap(({ change }) => change ?? []);
}
