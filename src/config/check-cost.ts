/** Checks what requests cost, by the limits and by the routes that charge them differently. */
import { ALGORITHMS } from '../algorithms/registry.ts';
import { formatRate } from '../core/units.ts';
import type { ConfigErrorList } from './config-errors.ts';
import type { LimitShape } from './schema.ts';
import type { Subject } from './subject.ts';

export function checkCosts({ file, places, errors, warnings }: Subject): void {
  const { limits, routes, trustedProxies, forwardAuth } = file;
  const add = (
    list: ConfigErrorList,
    at: string,
    code: string,
    message: string,
    hint: string,
  ): void => list.add(places.valueAt(at), at, { code, message, hint });
  /** For each limit with a cost of the response, where that is written. */
  const late = new Map<string, string>();
  const check = (
    name: string,
    at: string,
    { request, response, llmTokens }: LimitShape['cost'],
  ): void => {
    const { algorithm, reserve } = limits.get(name) ?? {};
    if ((response ?? llmTokens) !== undefined) late.set(name, at);
    if (algorithm === 'concurrency' && (request ?? 1) !== 1) {
      const hint = 'every request holds one permit; remove cost';
      add(errors, at, 'concurrency-cost', 'a concurrency limit cannot have a cost', hint);
    } else if (llmTokens !== undefined && (request ?? response) !== undefined) {
      add(
        errors,
        at,
        'one-of',
        'llm-tokens cannot be combined with other costs',
        'remove one of them',
      );
    } else if (reserve === 'max' && response !== undefined) {
      const hint = 'remove reserve: max; only llm-tokens have a maximum';
      add(errors, at, 'idle-reserve', 'the maximum of this cost is unknown', hint);
    } else if (typeof request === 'object' && 'header' in request && trustedProxies.length === 0) {
      const message = `${request.header} is ignored and the cost is 1, because clients could choose it`;
      const hint = `add the proxy that sets it to trustedProxies, or let the upstream set it: cost: { response: header:${request.header} }`;
      add(warnings, at, 'untrusted-cost', message, hint);
    }
  };
  for (const [i, route] of routes.entries()) {
    for (const [k, { name, cost }] of route.limits.entries()) {
      if (cost === undefined) continue;
      const at = `routes/${i}/limits/${k}/cost`;
      check(name, at, cost);
      const { rates, burst } = limits.get(name) ?? {};
      const low = rates?.find(({ count }) => Number(cost.request) > (burst ?? count));
      if (low === undefined) continue;
      const message = `every request would be denied: its cost exceeds ${formatRate(low)}`;
      add(errors, at, 'cost-too-high', message, 'lower it, or raise the limit');
    }
  }
  for (const [name, { algorithm, charge, cost, key }] of limits) {
    const path = `limits/${name}`;
    check(name, `${path}/cost`, cost);
    const lateAt = late.get(name) ?? (charge && `${path}/charge`);
    if (lateAt !== undefined && !('bucketMs' in ALGORITHMS[algorithm])) {
      const message = `${algorithm} cannot correct a charge after the response`;
      add(errors, lateAt, 'other-algorithm', message, 'use algorithm: sliding-window');
    }
    const unseenAt =
      lateAt ?? (key.flat().some(({ kind }) => kind === 'body') ? `${path}/key` : undefined);
    if (forwardAuth === undefined || unseenAt === undefined) continue;
    const message = 'forward auth ignores this limit, because it sees neither bodies nor responses';
    const hint = 'send these requests through Sluice, or add a limit that it can apply';
    add(warnings, unseenAt, 'idle-check', message, hint);
  }
}
