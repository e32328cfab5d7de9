/**
 * An admin listener on a real socket, with small stand-ins for the rest of the process. Its
 * responses must match its OpenAPI document.
 */

import assert from 'node:assert/strict';
import type { ValidateFunction } from 'ajv/dist/2020.js';
import { Ajv2020 } from 'ajv/dist/2020.js';
import { RecordRoom } from '../../../src/accounts/writes/record-room.ts';
import { adminRules } from '../../../src/admin/access.ts';
import type { LimitSummary } from '../../../src/admin/schemas.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { ErrorLog, silentLogger } from '../../../src/base/logger.ts';
import { AddressFiles } from '../../../src/base/network/address-files.ts';
import type { Config } from '../../../src/config/config.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { Records } from '../../../src/customers/records/records.ts';
import { mergeCrowds } from '../../../src/extensions/dashboard/crowds/crowd-summary.ts';
import { distinctCount } from '../../../src/extensions/dashboard/crowds/distinct-count.ts';
import { History } from '../../../src/extensions/dashboard/traffic/history.ts';
import { KeyAdmin } from '../../../src/limiter/inspection/key-admin.ts';
import type { Admin, AllAdminDeps } from '../../../src/runtime/admin.ts';
import { createAdmin } from '../../../src/runtime/admin.ts';
import { Metrics } from '../../../src/telemetry/metrics/metrics.ts';
import type { Reply, RequestOptions } from '../clients/http.ts';
import { request } from '../clients/http.ts';

export interface Running extends AsyncDisposable {
  readonly port: number;
  readonly admin: Admin;
  /** Sends one request. The response must be in the OpenAPI document. */
  call(options: Omit<RequestOptions, 'port'>): Promise<Reply>;
}

export interface OpenApi {
  readonly openapi: string;
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, object>> };
}
export interface Operation {
  readonly operationId: string;
  readonly summary?: string;
  readonly security?: readonly object[];
  readonly parameters?: readonly {
    readonly name: string;
    readonly in: string;
    readonly required?: boolean;
  }[];
  readonly responses: Readonly<
    Record<string, { readonly description: string; readonly content?: Content }>
  >;
}
type Content = Readonly<Record<string, { readonly schema: object }>>;

const LOOPBACK = { host: '127.0.0.1', port: 0 };

export const LIMIT_SUMMARY: LimitSummary = {
  name: 'per-client',
  key: ['header:x-api-key|ip'],
  rates: ['100/1m'],
  algorithm: 'sliding-window',
  sharing: 'redis',
  mode: 'enforce',
  onFailure: 'local',
  overrideCount: 1,
  routes: ['orders'],
};

/** With a plan, a trusted proxy and blocked clients. */
const CONFIG = readConfig({
  trustedProxies: ['10.0.0.0/24'],
  block: ['192.0.2.0/24'],
  customers: 'header:x-customer',
  routes: [{ respond: {}, limits: [LIMIT_SUMMARY.name] }],
  limits: {
    [LIMIT_SUMMARY.name]: { key: 'ip', rate: '100/1m', plans: { pro: { rate: '1000/1m' } } },
  },
});

function readConfig(file: object): Config {
  const result = loadConfig(JSON.stringify(file), '', {});
  assert.ok('config' in result);
  return result.config;
}

/** Every limit exists, and no key has a counter or a ban. */
const WITHOUT_COUNTERS: Partial<KeyAdmin> = {
  peek: async () => [],
  reset: async () => false,
  endBan: async () => false,
};

export interface AdminOptions extends Partial<Omit<AllAdminDeps, 'keys'>> {
  /** The methods whose results the test chooses. */
  readonly keys?: Partial<KeyAdmin>;
  /** The host of `admin.listen`. */
  readonly host?: string;
  readonly token?: string | undefined;
  readonly tokens?: Readonly<Record<string, string>>;
}

/** Returns the stand-ins for the rest of the process. */
export function adminStandIns({
  token,
  tokens = {},
  keys,
  ...changes
}: Omit<AdminOptions, 'host'> = {}): Omit<AllAdminDeps, 'history'> {
  const metrics = new Metrics({ version: '1.2.3' });
  const { records = new Records(systemClock) } = changes;
  const named = new Map(
    Object.entries(tokens).map(([name, token]) => [name, { name, token, may: undefined }]),
  );
  return {
    access: () => adminRules({ listen: LOOPBACK, token, tokens: named }),
    logger: silentLogger,
    errors: new ErrorLog(systemClock, changes.logger ?? silentLogger, () =>
      metrics.internalError(),
    ),
    version: '1.2.3',
    backupParts: [],
    clock: systemClock,
    instance: 'a1b2c3d4e5f60718',
    metrics: {
      render: () => metrics.render(),
      totals: () => metrics.totals(),
    },
    keys: () => Object.assign(new KeyAdmin(new Map()), WITHOUT_COUNTERS, keys),
    redisNodeOf: () => undefined,
    records,
    recordRoom: new RecordRoom(
      records.replica,
      Number.POSITIVE_INFINITY,
      systemClock,
      silentLogger,
    ),
    recordId: (limit, key) =>
      limit === LIMIT_SUMMARY.name ? { kind: 'override', limit, key } : undefined,
    config: () => CONFIG,
    readiness: () => ({ ready: true, reasons: [] }),
    limits: () => [LIMIT_SUMMARY],
    explain: async ({ method, headers, clientIp }) => ({
      method,
      host: headers['host'] ?? 'api.example.com',
      path: '/',
      clientIp: clientIp ?? '127.0.0.1',
      route: undefined,
      upstream: undefined,
      response: undefined,
      limits: [],
    }),
    top: () => undefined,
    noisyNeighbor: () => undefined,
    crowd: () => mergeCrowds([]),
    fleetTop: undefined,
    usage: undefined,
    addressFiles: () => AddressFiles.read(CONFIG),
    untrustedProxies: () => [],
    slowUpstream: () => undefined,
    silentRoutes: () => [],
    issuersWithoutKeys: () => [],
    saveRecords: async () => undefined,
    unsavedFiles: () => [],
    usageGap: () => undefined,
    whyNoDataDirectory: () => undefined,
    lastReload: () => undefined,
    adminPort: () => 9088,
    fingerprint: () => '0123abcd',
    store: () => undefined,
    reload: async () => ({ result: 'unchanged' }),
    upstreams: () => [],
    peers: () => undefined,
    ...changes,
  };
}

/** All listeners have the same document, and building it takes longer than starting a listener. */
let openApi: unknown;

export async function startAdminOnly({
  host = LOOPBACK.host,
  ...options
}: AdminOptions = {}): Promise<Running> {
  const { token, tokens = {} } = options;
  const parts = adminStandIns(options);
  const history = new History({
    ...parts,
    addressCount: () => distinctCount(parts.crowd().addresses),
    isEnforced: (limit) =>
      parts.limits().some(({ name, mode }) => name === limit && mode === 'enforce'),
  });
  const admin = await createAdmin({ history, ...parts }, 'on-first-use');
  const { port } = await admin.listen({ host, port: 0 });
  const any = token ?? Object.values(tokens)[0];
  const authorization: Record<string, string> =
    any === undefined ? {} : { authorization: `Bearer ${any}` };
  openApi ??= (await request({ port, path: '/openapi.json', headers: authorization })).json();
  const document = openApi as OpenApi;
  return {
    port,
    admin,
    async call(options) {
      const reply = await request({ port, ...options });
      mustBeDocumented(document, options.method ?? 'GET', options.path ?? '/', reply);
      return reply;
    },
    [Symbol.asyncDispose]() {
      history.close();
      return admin.close();
    },
  };
}

const AJV = new Ajv2020({ strict: false, validateFormats: false, allErrors: true });
/** By their schema. Compiling one takes longer than a request. */
const VALIDATORS = new Map<string, ValidateFunction>();

/** Responses without a route are not in the document: 431 comes from the HTTP parser. */
const UNROUTED = new Set([404, 405]);

function mustBeDocumented(document: OpenApi, method: string, target: string, reply: Reply): void {
  const [path = ''] = target.split('?', 1);
  const template =
    path in document.paths
      ? path
      : Object.keys(document.paths).find((t) =>
          new RegExp(`^${t.replace(/\{\w+\}/g, '[^/]+')}$`).test(path),
        );
  const operation =
    template === undefined ? undefined : document.paths[template]?.[method.toLowerCase()];
  if (operation === undefined) {
    assert.ok(
      method === 'HEAD' || [400, 401, 403].includes(reply.status) || UNROUTED.has(reply.status),
      `${method} ${target}: ${reply.status}`,
    );
    return;
  }
  if (reply.status === 431) return;
  const response = operation.responses[reply.status];
  assert.ok(
    response,
    `${method} ${template} responds with ${reply.status}, which is not in the OpenAPI document`,
  );
  if (response.content === undefined) {
    assert.equal(reply.body.length, 0);
    return;
  }
  const mediaType = reply.header('content-type')?.split(';')[0] ?? '';
  const schema = response.content[mediaType]?.schema;
  assert.ok(
    schema,
    `${method} ${template} ${reply.status} responds with ${mediaType}, ` +
      'which is not in the OpenAPI document',
  );
  if (!mediaType.endsWith('json')) return;
  const text = JSON.stringify({ ...schema, components: document.components });
  const validate = VALIDATORS.get(text) ?? AJV.compile(JSON.parse(text) as object);
  VALIDATORS.set(text, validate);
  const isValid = validate(reply.json());
  assert.ok(isValid, `${method} ${template} ${reply.status}: ${AJV.errorsText(validate.errors)}`);
}

/** The problem in a response, which must have one. */
export function problemOf(reply: Reply): {
  status: number;
  detail: string;
  hint?: string;
  errors?: string[];
} {
  assert.match(reply.header('content-type') ?? '', /^application\/problem\+json/);
  const problem = reply.json() as { status: number; detail: string };
  assert.equal(typeof problem.detail, 'string');
  assert.doesNotMatch(reply.text(), /\n\s+at |node_modules|src\//, 'a stack trace');
  return problem;
}
