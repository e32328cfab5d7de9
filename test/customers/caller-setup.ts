/** Identifies callers by one configuration and its records. */
import assert from 'node:assert/strict';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import type { KeySource } from '../../src/config/config.ts';
import { readClient } from '../../src/config/keys/key-sources.ts';
import type { Caller } from '../../src/customers/callers.ts';
import { Callers } from '../../src/customers/callers.ts';
import { parseClient } from '../../src/customers/client-id.ts';
import type { JwtResult } from '../../src/customers/jwt-verifier.ts';
import { ListedKinds } from '../../src/customers/list-readers.ts';
import { Records } from '../../src/customers/records/records.ts';
import { responseToCaller } from '../../src/limiter/responses/response.ts';
import type { LimitedRequest } from '../../src/request/limited-request.ts';
import type { FactParts } from '../support/instances/limiter.ts';
import { facts } from '../support/instances/limiter.ts';

export const SUB: KeySource = { kind: 'jwt', name: 'sub' };
export const idOf = (client: string): string => {
  const parsed = parseClient(client);
  assert.ok('value' in parsed, client);
  return parsed.value;
};
export const pattern = (client: string) => {
  const read = readClient(client);
  assert.ok('value' in read, client);
  return read.value;
};

export function statusOf({ refusal }: Caller): number | undefined {
  return refusal && responseToCaller(refusal).response?.status;
}

interface Setup {
  readonly block?: readonly string[];
  readonly exempt?: readonly string[];
  readonly customers?: readonly KeySource[];
  readonly tokens?: Readonly<Record<string, JwtResult | Promise<JwtResult>>>;
}

/** Callers of one configuration. */
export function setup({ block = [], exempt = [], customers = [], tokens }: Setup = {}) {
  const clock = new VirtualClock();
  const records = new Records(clock);
  const callers = new Callers(
    {
      block: block.map(pattern),
      exempt: exempt.map(pattern),
      customers,
      addressFiles: { trustedProxies: [], block: [], exempt: [], match: [], except: [] },
    },
    {
      records,
      listedKinds: new ListedKinds(records),
      tokens: tokens && { read: (authorization = '') => tokens[authorization] ?? 'absent' },
    },
  );
  const find = async (parts: FactParts | LimitedRequest, needsToken = false): Promise<Caller> => {
    const request = 'method' in parts && 'header' in parts ? parts : facts(parts);
    const needs = {
      readsToken: needsToken,
      enforcesToken: needsToken,
      enforcesCustomer: false,
      awaitsToken: needsToken,
      awaitsCustomer: false,
      requiresCustomer: false,
    };
    return callers.find(request, needs);
  };
  const status = async (parts: FactParts, needsToken = false): Promise<number | undefined> =>
    statusOf(await find(parts, needsToken));
  return { clock, records, callers, find, status };
}
