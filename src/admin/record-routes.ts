/**
 * Routes for what operators change at run time: customers, overrides, and blocked and exempt
 * clients.
 */
import type { TObject } from 'typebox';
import { Type } from 'typebox';
import type { Config } from '../config/config.ts';
import { formatSource } from '../config/key-sources.ts';
import { validateConfig } from '../config/load-config.ts';
import { CidrSet, canonicalIp } from '../core/ip-address.ts';
import { pagesInTurns } from '../core/pages.ts';
import { formatRate } from '../core/units.ts';
import { clientId, parseClient } from '../customers/client-id.ts';
import type {
  ClientRecordId,
  ClientRecordKind,
  Customer as CustomerValue,
  RecordChange,
  RecordId,
  RecordValue,
} from '../customers/records/record.ts';
import { formatRecordId } from '../customers/records/record-format.ts';
import { problems } from '../http/openapi-problems.ts';
import { ProblemError } from '../http/problem-error.ts';
import { countedAddress } from '../request/counted-address.ts';
import type { AdminDeps } from './admin-deps.ts';
import type { AdminApp } from './admin-server.ts';
import { unknownLimit } from './limit-routes.ts';
import { orUnavailable } from './problems.ts';
import { PAGE } from './schemas.ts';

/** Peers send 1,000 records in one message of at most 4 MiB. */
const Text = Type.Optional(Type.String({ maxLength: 500 }));
const Flag = Type.Optional(Type.Boolean());
const Count = Type.Optional(Type.Integer({ minimum: 1 }));
const Day = Type.Optional(Type.Integer({ minimum: 1, maximum: 31 }));
const Rate = Type.Optional(Type.Union([Type.String(), Type.Array(Type.String())]));
const expires = Type.Optional(Type.String({ format: 'date-time' }));
const closed = { additionalProperties: false };
const Listed = Type.Object({ reason: Text, expires }, closed);
const Customer = Type.Object(
  { plan: Text, label: Text, team: Text, firstDay: Day, expires },
  closed,
);
const Override = Type.Object(
  { rate: Rate, burst: Count, max: Count, unlimited: Flag, deny: Flag, expires },
  closed,
);

const PAGE_SIZE = 1_000;
const IMPORT_SIZE = 5_000;
const IMPORT_BYTES = 2 * 1024 * 1024;
/** Records of an import that are checked or logged in one turn of the event loop. */
const RECORDS_PER_TURN = 100;

/** Of the limit or client that a route names. */
type Params = Readonly<Partial<Record<'limit' | 'key' | 'client', string>>>;

/** Adds the routes that list, set and remove each kind of record. */
export function recordRoutes(app: AdminApp, deps: AdminDeps): void {
  const { records, logger, clock } = deps;
  const route = <T extends object>(summary: string, result: TObject, more: T) => ({
    config: { access: 'page' as const },
    bodyLimit: IMPORT_BYTES,
    schema: {
      ...PAGE,
      tags: ['records'],
      operationId: summary.replace(/ ./, (space) => space.slice(1).toUpperCase()),
      summary,
      response: {
        200: { ...result, description: 'Done.' },
        ...problems(400, 401, 404, 413, 415, 503),
      },
      ...more,
    },
  });
  const write = async (by: string | undefined, changes: readonly RecordChange[]) => {
    await orUnavailable(records.put(changes));
    for await (const page of pagesInTurns(clock, changes, RECORDS_PER_TURN)) {
      for (const change of page) {
        logger.info({ by, record: formatRecordId(change), value: change.value }, 'record changed');
      }
    }
  };

  /** @param idOf throws a ProblemError if the ID or the new value of the record is invalid */
  const addRecord = (
    url: string,
    name: string,
    body: TObject,
    idOf: (params: Params, value?: RecordValue) => RecordId,
  ) => {
    const existing = (id: RecordId): RecordValue => {
      const value = records.read(id);
      const hint = 'entries of the configuration file can only be changed there';
      if (value === undefined)
        throw new ProblemError({ status: 404, detail: `there is no such ${name}`, hint });
      return value;
    };
    app.get(url, route(`get ${name}`, body, {}), ({ params }) => existing(idOf(params as Params)));
    app.put(url, route(`set ${name}`, body, { body }), async ({ params, body: value, by }) => {
      await write(by, [{ ...idOf(params as Params, value), value }]);
      return value;
    });
    app.delete(url, route(`delete ${name}`, body, {}), async ({ params, by }) => {
      const id = idOf(params as Params);
      const value = existing(id);
      await write(by, [{ ...id, value: null }]);
      return value;
    });
  };

  addRecord(
    '/v1/limits/:limit/overrides/:key',
    'override',
    Override,
    ({ limit = '', key = '' }, value) => {
      const id = deps.recordId(limit, key);
      if (id === undefined) throw new ProblemError(unknownLimit(limit, deps));
      if (value !== undefined) checkOverride(limit, key, value, deps.config());
      return id;
    },
  );
  for (const [kind, path, body] of [
    ['customer', 'customers', Customer],
    ['block', 'blocked', Listed],
    ['exemption', 'exempt', Listed],
  ] as const) {
    addRecord(`/v1/${path}/:client`, kind, body, ({ client = '' }, value) =>
      idOfClient(kind, client, value, deps),
    );
    const Client = Type.Object({
      client: Type.String(),
      source: Type.Optional(Type.Literal('file')),
      ...body.properties,
    });
    const Page = Type.Object({ clients: Type.Array(Client), next: Text });
    const querystring = Type.Object({ after: Text }, closed);
    app.get(
      `/v1/${path}`,
      route(`list ${path}`, Page, { querystring }),
      async ({ query: { after = '' } }) => {
        const page = await records.list(kind, after, PAGE_SIZE);
        const { block, exempt } = deps.config();
        const inFile = after === '' ? { customer: [], block, exemption: exempt }[kind] : [];
        return {
          clients: [
            ...inFile.map((client) => ({ client: clientId(client), source: 'file' })),
            ...page.map(({ client, value }) => ({ client, ...value })),
          ],
          ...(page.length === PAGE_SIZE && { next: page.at(-1)?.client }),
        };
      },
    );
  }
  const body = Type.Object(
    { customers: Type.Record(Type.String(), Customer, { maxProperties: IMPORT_SIZE }) },
    closed,
  );
  const Imported = Type.Object({ imported: Type.Integer() });
  app.put(
    '/v1/customers',
    route('import customers', Imported, { body }),
    async ({ body: { customers }, by }) => {
      // All customers are checked before the first is stored.
      const changes: RecordChange[] = [];
      for await (const page of pagesInTurns(clock, Object.entries(customers), RECORDS_PER_TURN)) {
        for (const [client, value] of page) {
          changes.push({ ...idOfClient('customer', client, value, deps), value });
        }
      }
      await write(by, changes);
      return { imported: changes.length };
    },
  );
}

function invalid(detail: string, hint?: string): ProblemError {
  return new ProblemError({ status: 400, detail, hint });
}

function idOfClient(
  kind: ClientRecordKind,
  text: string,
  value: CustomerValue | undefined,
  deps: AdminDeps,
): ClientRecordId {
  const { customers: [first] = [], trustedProxies, limits } = deps.config();
  const isBare = kind === 'customer' && first !== undefined && !text.includes('=');
  const client = parseClient(isBare ? `${formatSource(first)}=${text}` : text);
  if ('error' in client) throw invalid(client.error.message, client.error.hint);
  const { plan } = value ?? {};
  if (typeof plan === 'string' && ![...limits.values()].some(({ plans }) => plans.has(plan))) {
    throw invalid(
      `no limit has the plan ${JSON.stringify(plan)}`,
      'add it to plans in the configuration first',
    );
  }
  const [, address] = /^ip=([^/]+)/.exec(client.value) ?? [];
  if (value && kind === 'block' && address && new CidrSet(trustedProxies).contains(address)) {
    throw invalid(
      'this is a trusted proxy, whose health checks would fail',
      'block the address of the client instead',
    );
  }
  return { kind, client: client.value };
}

/** Checks an override like those of the configuration file. */
function checkOverride(
  name: string,
  key: string,
  { expires: _, ...numbers }: RecordValue,
  { limits }: Config,
): void {
  if (key.includes('*'))
    throw invalid('patterns are not supported here', 'use overrides in the configuration file');
  const {
    algorithm,
    rates = [],
    max,
    sharing,
    calendar,
    key: parts = [],
    ipv6Prefix = 0,
  } = limits.get(name) ?? {};
  const written = key.replace(/^ip=/, '');
  const address =
    parts.flat().some(({ kind }) => kind === 'ip') && canonicalIp(written.replace(/\/\d+$/, ''));
  const counted = address ? countedAddress(address, ipv6Prefix) : written;
  if (counted !== written)
    throw invalid(`this limit counts the address as ${counted}`, 'use that as the key');
  const own = rates.length === 0 ? { max } : { rate: rates.map(formatRate) };
  const limit = {
    ...own,
    key: 'path',
    algorithm,
    sharing,
    calendar,
    overrides: [{ ...numbers, key: '/' }],
  };
  const file = { routes: [{ respond: {}, limits: ['limit'] }], limits: { limit } };
  const result = validateConfig(file, '');
  // Redis and peers are configured elsewhere.
  const error =
    'errors' in result && result.errors.find(({ path }) => path !== 'limits/limit/sharing');
  if (error) throw invalid(error.message, error.hint);
}
