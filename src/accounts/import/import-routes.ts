/**
 * The route behind `sluice customer import`. It takes one batch of a file, because a request for
 * 100,000 customers would block the event loop and outlast every timeout. The command therefore
 * sends all batches as a dry run first, and only then stores them.
 */

import { Type } from 'typebox';
import type { AdminDeps } from '../../admin/admin-deps.ts';
import type { AdminApp } from '../../admin/admin-server.ts';
import { invalid } from '../../admin/problems.ts';
import { yieldingPages } from '../../base/pages.ts';
import { Patch } from '../customers/customer-routes.ts';
import {
  boundedResponsesOf,
  Customer,
  changeOptions,
  closed,
  logAndSave,
  Outcome,
  outdatedRecords,
  RECORDS_PER_ITERATION,
  requireRecords,
} from '../record-api.ts';
import { MAX_TEAM_NAME_LENGTH, storeTeamChanges } from '../teams/team-changes.ts';
import { TeamEffects } from '../teams/team-effects.ts';
import { confirmChanges, storeChanges } from '../writes/record-changes.ts';
import type { CheckedEntry } from './import-checks.ts';
import {
  checkCustomerEntry,
  checkTeamEntry,
  previewTeams,
  withFirstMonths,
} from './import-checks.ts';
import { MAX_BATCH_ENTRIES, MAX_IMPORTED_KEY_LENGTH } from './import-entries.ts';
import { ImportKeys } from './import-keys.ts';

function customerName(description: string) {
  return Type.Optional(Type.String({ description, maxLength: MAX_IMPORTED_KEY_LENGTH }));
}

const ImportedCustomer = Type.Object(
  {
    key: customerName('The literal API key, without escapes.'),
    sha256: customerName(
      'The SHA-256 of the key, in hexadecimal or Base64. It matches no request if the key ' +
        'contains `=`, `,`, `%`, a space or a character outside ASCII.',
    ),
    id: customerName('The ID of the customer, as a list shows it.'),
    ...Patch.properties,
  },
  {
    ...closed,
    description: 'Needs `key`, `sha256` or `id`. A missing field is kept, and `null` removes it.',
  },
);

const { label, plan, firstDay } = Customer.properties;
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
export function importRoutes(app: AdminApp, deps: AdminDeps): void {
  const summary = `Add or change up to ${MAX_BATCH_ENTRIES} customers and teams, or check them`;
  const options = changeOptions('import batch', summary, ['customers'], Imported, {
    body: Batch,
    response: boundedResponsesOf(Imported),
  });

  app.post('/v1/customers/import', options, async (request) => {
    const { body } = request;
    if (request.headers['if-match'] !== undefined) {
      throw invalid('an import has no ETag', 'remove If-Match, or change each customer by itself');
    }
    const keys = new ImportKeys(body.customers ?? [], body.source, deps);
    requireRecords(deps);
    // An outdated record would make a change look unnecessary, or a removed key look new.
    if (!(await deps.records.catchUp())) throw outdatedRecords();

    const hasSource = body.source !== undefined;
    const context = { request, keys, hasSource, teamNames: new Set<string>(), deps };
    const teams = await checkAll(body.teams, (entry) => checkTeamEntry(entry, context), deps);
    const customers = await checkAll(body.customers, (it) => checkCustomerEntry(it, context), deps);
    const results = customers.map(({ result }) => result);
    const growth = [...teams, ...customers].reduce((sum, entry) => sum + (entry.growth ?? 0), 0);
    if (body.dryRun) {
      const addedBytes = (body.addedBytes ?? 0) + growth;
      deps.recordRoom.checkImport(addedBytes);
      const preview = { teams: await previewTeams(teams, deps), customers: results };
      return addedBytes === 0 ? preview : { ...preview, addedBytes };
    }

    const teamChanges = changesOf(teams, 'teams');
    const customerChanges = changesOf(customers, 'customers');
    // Teams come first, so that no key is served without the plan of its team.
    const updated = await deps.recordRoom.runImport(growth, async () => [
      ...(await storeTeamChanges(request, teamChanges, deps)),
      ...(await storeChanges(request, customerChanges, deps)),
    ]);
    // The results already have the warnings about records, so only a failed save is reported.
    await confirmChanges(request, updated, unsaved(deps));
    const outcome = body.more ? {} : await logAndSave(deps, request.by, []);
    const storedTeams = teams.map((team) =>
      withFirstMonths(team, team.change && deps.records.teams.named(team.change.name), deps),
    );
    return { teams: storedTeams, customers: results, ...outcome };
  });
}

/** Checks each entry. Requests are served in between. */
async function checkAll<Entry, Change>(
  entries: readonly Entry[] | undefined,
  check: (entry: Entry) => CheckedEntry<Change>,
  { clock }: AdminDeps,
): Promise<CheckedEntry<Change>[]> {
  const checked: CheckedEntry<Change>[] = [];
  for await (const page of yieldingPages(clock, entries ?? [], RECORDS_PER_ITERATION)) {
    checked.push(...page.map(check));
  }
  return checked;
}

/** @throws ProblemError 400 if an entry is invalid, or repeats the client of an earlier entry */
function changesOf<Change>(checked: readonly CheckedEntry<Change>[], list: string): Change[] {
  const clients = new Set<string | undefined>();
  for (const [i, { result }] of checked.entries()) {
    const repetition = clients.has(result.client) ? 'it is a duplicate (keep only one)' : undefined;
    const error = result.error ?? repetition;
    if (error !== undefined) throw invalid(`${list}[${i}] is invalid: ${error}`);
    clients.add(result.client);
  }
  return checked.flatMap(({ change }) => change ?? []);
}

/**
 * Returns dependencies that leave the save to the last batch, or to the data file's timer. Each
 * save rewrites all records, so a save for each batch would take quadratic time.
 */
function unsaved(deps: AdminDeps): AdminDeps {
  return { ...deps, saveRecords: async () => undefined };
}
