/** The admin API and the commands that call it. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pagesOf } from '../../../../src/base/pages.ts';
import { request } from '../../../../test/support/clients/http.ts';
import { cpuMs } from '../../../../test/support/machine/proc.ts';
import type { Instance, Shop } from '../admin-fixtures.ts';
import {
  callRoute,
  configWithLimits,
  labelOf,
  sampleRoute,
  startShop,
  timeCommand,
  writeCustomers,
} from '../admin-fixtures.ts';
import { runCommand, sampleFunction, sampleServers } from '../cpu-time.ts';
import { CONNECTIONS, startGateway } from '../gateway.ts';
import type { Context, Row } from '../row.ts';

/** The size of a row's input, and how to start an instance of this size. */
interface Setting<Started> extends Pick<Row, 'size' | 'unit' | 'quickSize'> {
  start(context: Context): Promise<Started>;
}

const CUSTOMERS: Setting<Shop> = {
  size: 1_000,
  unit: 'customers',
  quickSize: 20,
  start: (context) => startShop(context, 'disk'),
};

/** Each customer has sent a request, and so has usage and a counter. */
const ACTIVE_CUSTOMERS: Setting<Shop> = {
  ...CUSTOMERS,
  async start(context) {
    const shop = await startShop(context, 'redis');
    const { port } = shop.gateway;
    for (const keys of pagesOf(shop.keys, CONNECTIONS)) {
      await Promise.all(keys.map((key) => request({ port, headers: { 'x-api-key': key } })));
    }
    return shop;
  },
};

const LIMITS: Setting<Instance> = {
  size: 50,
  unit: 'limits',
  quickSize: 2,
  async start(context) {
    const gateway = await startGateway(context, configWithLimits(context));
    return { gateway, pids: [gateway.pid] };
  },
};

const COLD = { isCold: true, maxRounds: 3 };

/** Measures a command together with its servers. `argumentsOf` runs before each sample. */
function commandRow<Started extends Instance>(
  name: string,
  { start, ...input }: Setting<Started>,
  argumentsOf: (context: Context, instance: Started) => string[] | Promise<string[]>,
): Row {
  return {
    name: `admin/${name}`,
    baseline: '`sluice healthcheck`',
    ...input,
    ...COLD,
    async prepare(context) {
      const instance = await start(context);
      return {
        feature: async () => timeCommand(context, instance, await argumentsOf(context, instance)),
        baseline: () => timeCommand(context, instance, ['healthcheck']),
      };
    },
  };
}

/** Measures what one call of the admin API costs the instance. */
function routeRow(
  name: string,
  { start, ...input }: Setting<Instance>,
  path: string,
  body?: object,
): Row {
  return {
    name: `admin/${name}`,
    baseline: '`GET /healthz`',
    ...input,
    maxRounds: 3,
    async prepare(context) {
      const instance = await start(context);
      return {
        feature: sampleRoute(instance, path, body),
        baseline: sampleRoute(instance, '/healthz'),
      };
    },
  };
}

/** Measures a command that reads a configuration file, and needs no instance. */
function fileRow(name: string, args: readonly string[]): Row {
  const { start: _, ...input } = LIMITS;
  return {
    name: `admin/${name}`,
    baseline: 'the same with one limit',
    ...input,
    ...COLD,
    prepare(context) {
      const sample = (size: number) => {
        const file = join(context.dir, `${size}.yaml`);
        const { routes, limits } = configWithLimits({ ...context, size });
        writeFileSync(file, JSON.stringify({ routes: [...routes, { respond: {} }], limits }));
        const command = [process.execPath, context.main, ...args, '--config', file] as const;
        return async () => (await runCommand(command)).microseconds;
      };
      return { feature: sample(context.size), baseline: sample(1) };
    },
  };
}

/** Reads all pages of the list of customers, as `sluice customer list` does. */
async function listCustomers(shop: Shop): Promise<unknown[]> {
  const clients: unknown[] = [];
  for (let after: string | undefined = ''; after !== undefined; ) {
    const query: string = after === '' ? '' : `?after=${encodeURIComponent(after)}`;
    const page = JSON.parse(await callRoute(shop, `/v1/customers${query}`));
    clients.push(...page.clients);
    after = page.next;
  }
  assert.equal(clients.length, shop.keys.length);
  return clients;
}

export const ADMIN_ROWS: readonly Row[] = [
  {
    name: 'admin/customer-pages',
    baseline: '`JSON.stringify` of the list',
    size: 10_000,
    unit: 'customers',
    quickSize: 20,
    target: { growth: 12 },
    warmUpMs: 4_000,
    async prepare(context) {
      const shop = await startShop(context, 'disk');
      const clients = await listCustomers(shop);
      return {
        feature: sampleServers(shop.pids, [() => listCustomers(shop)]),
        baseline: sampleFunction(() => JSON.stringify(clients)),
      };
    },
  },
  commandRow('customer-list', CUSTOMERS, () => ['customer', 'list', '--csv']),
  commandRow('customer-import', CUSTOMERS, (context) => {
    return ['customer', 'import', writeCustomers(context).file];
  }),
  commandRow('team-list', CUSTOMERS, () => ['team', 'list']),
  commandRow('quota', CUSTOMERS, ({ size, random }) => ['quota', labelOf(random.below(size))]),
  commandRow('block', { ...CUSTOMERS, size: 10, unit: 'clients', quickSize: 2 }, ({ size }) => [
    'block',
    ...Array.from({ length: size }, (_, i) => labelOf(i)),
  ]),
  routeRow('search', CUSTOMERS, '/v1/search', { text: 'ustomer 1' }),
  commandRow('usage', ACTIVE_CUSTOMERS, () => ['usage', 'list', '--limit', 'monthly']),
  commandRow('backup', ACTIVE_CUSTOMERS, ({ dir }) => ['backup', join(dir, 'backup')]),
  commandRow('restore', CUSTOMERS, async (context, shop) => {
    const file = join(context.dir, 'backup');
    await timeCommand(context, shop, ['backup', file]);
    return ['restore', file];
  }),
  commandRow('top', LIMITS, () => ['top', '--once']),
  commandRow('status', LIMITS, () => ['status']),
  routeRow('metrics', LIMITS, '/metrics'),
  routeRow('reload', LIMITS, '/v1/reload', {}),
  fileRow('check', ['check']),
  fileRow('explain', ['explain', 'http://localhost/']),
  {
    name: 'admin/start',
    baseline: 'the same with one limit',
    size: LIMITS.size,
    unit: LIMITS.unit,
    quickSize: 2,
    ...COLD,
    prepare(context) {
      const sample = (size: number) => async () => {
        await using cleanup = new AsyncDisposableStack();
        const { gateway } = await LIMITS.start({ ...context, size, cleanup });
        // The main thread loads the program and the configuration.
        return cpuMs(gateway.pid) * 1_000;
      };
      return { feature: sample(context.size), baseline: sample(1) };
    },
  },
];
