/** A limit with plans and an override, on a virtual clock. */
import assert from 'node:assert/strict';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { parseRate } from '../../../src/base/vocabulary/rates.ts';
import type { KeyUsage } from '../../../src/base/vocabulary/usage.ts';
import type { LimitConfig } from '../../../src/config/config.ts';
import type { Caller, Callers } from '../../../src/customers/callers.ts';
import { ANONYMOUS } from '../../../src/customers/callers.ts';
import type { OverrideId } from '../../../src/customers/records/record.ts';
import { Records } from '../../../src/customers/records/records.ts';
import type { CompiledLimits } from '../../../src/limiter/limiter.ts';
import type { LimitedRequest } from '../../../src/request/limited-request.ts';
import type { FactParts } from '../../support/instances/limiter.ts';
import { API_KEY, bench, facts, limit, OVERRIDE } from '../../support/instances/limiter.ts';

export const NUMBERS = {
  priority: undefined,
  name: 'pro',
  unlimited: false,
  deny: false,
  rates: undefined,
  burst: undefined,
  max: undefined,
};
export const rates = (...texts: string[]) => ({
  rates: texts.flatMap((text) => parseRate(text) ?? []),
});

/** A limit for customers with plans. The caller of each request is `caller`. */
export function plans(extra: Partial<LimitConfig> = {}) {
  const clock = new VirtualClock();
  const records = new Records(clock);
  const used: string[] = [];
  const usage = {
    add: (total: string, { key, units }: KeyUsage) => void used.push(`${total} ${key} ${units}`),
    addIfCustomer: () => assert.fail('the records are loaded'),
  };
  const config = limit({
    key: [[API_KEY]],
    ...rates('10/1m'),
    plan: [{ kind: 'header', name: 'x-plan' }],
    plans: new Map([
      ['pro', { ...NUMBERS, ...rates('100/1m') }],
      ['enterprise', { ...NUMBERS, unlimited: true }],
    ]),
    overrides: [{ ...OVERRIDE, key: 'partner', ...rates('200/1m') }],
    ...extra,
  });
  const all = bench([config], { clock, records, usage });
  let caller = ANONYMOUS;
  const callers: Pick<Callers, 'isNeeded' | 'find'> = {
    isNeeded: () => true,
    find: () => caller,
  };
  const set = all.limiter
    .compile([config], 'draft', callers as Callers)
    .set([config], [config.name]);
  const request = (key: string, plan?: string, parts: FactParts = {}) =>
    facts({
      headers: { 'x-api-key': key, ...(plan === undefined ? {} : { 'x-plan': plan }) },
      ...parts,
    });
  const quotaOf = async (
    sent: LimitedRequest,
  ): Promise<{ rate: string; quota: number; remaining: number } | undefined> =>
    JSON.parse((await set.quota(sent, caller)).body).limits[0];
  return {
    ...all,
    clock,
    quotaOf,
    records,
    used,
    set,
    request,
    /**
     * Sends a request.
     * @returns the capacity of the plan that applies to it
     */
    async quota(key: string, plan?: string, by: Partial<Caller> = {}): Promise<number | undefined> {
      caller = { ...ANONYMOUS, ...by };
      const sent = request(key, plan);
      const { response, charges } = await set.decide(sent);
      charges?.settle(true);
      return response === undefined ? (await quotaOf(sent))?.quota : -response.status;
    },
  };
}

export function overrideId(compiled: CompiledLimits, key: string): OverrideId {
  const id = compiled.recordId('per-client', key);
  assert.ok(id);
  return id;
}
