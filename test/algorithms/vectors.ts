/** The shared vectors in test/algorithms/vectors: manually verified histories with all decisions. */
import { readFileSync } from 'node:fs';
import type { ConcurrencyPolicy } from '../../src/algorithms/concurrency.ts';
import type { WindowedPolicy } from '../../src/algorithms/policy.ts';
import type { Step } from '../support/algorithms/history.ts';
import type { PermitStep } from './permits.ts';

type Changes = {
  readonly policy: Readonly<Partial<Record<'limit' | 'burst' | 'end', number>>>;
};
type Numbers = {
  readonly allowed: boolean;
  readonly remaining: number;
  readonly retryAfterMs: number;
  readonly resetMs: number;
};

/**
 * `policy`: a reload changes these numbers. `force`: units that are charged even above the limit,
 * for a request of `chargedAt`. `state`: the stored text after the step, or null.
 */
type WindowedLine =
  | Changes
  | ({ readonly at: number; readonly cost: number; readonly state: string | null } & Numbers)
  | ({
      readonly at: number;
      readonly force: number;
      readonly chargedAt?: number;
      readonly state: string;
    } & Numbers)
  | {
      readonly at: number;
      readonly refund: number;
      readonly chargedAt: number;
      readonly state: string;
    };

/** `permits`: number of permits after the step. */
type PermitLine =
  | Changes
  | ({ readonly at: number; readonly acquire: string; readonly permits: number } & Numbers)
  | {
      readonly at: number;
      readonly renew: string;
      readonly held: boolean;
      readonly permits: number;
    }
  | {
      readonly at: number;
      readonly release: string;
      readonly held: boolean;
      readonly permits: number;
    }
  | { readonly at: number; readonly corrupt: string; readonly permits: number }
  | { readonly at: number; readonly permits: number };

interface Vector<Policy, Line> {
  readonly name: string;
  readonly policy: Policy;
  readonly steps: readonly Line[];
}

export interface Case<S> {
  readonly name: string;
  readonly steps: readonly S[];
  /** The expected result of each step, in TypeScript and Lua. */
  readonly expected: readonly string[];
}

function read<Policy, Line>(name: string): readonly Vector<Policy, Line>[] {
  return JSON.parse(readFileSync(new URL(`./vectors/${name}.json`, import.meta.url), 'utf8'));
}

function decisionText({ allowed, remaining, retryAfterMs, resetMs }: Numbers): string {
  return `${allowed ? 'yes' : 'no'} ${remaining} ${retryAfterMs} ${resetMs}`;
}

export function windowedCases(name: WindowedPolicy['algorithm']): Case<Step>[] {
  return read<WindowedPolicy, WindowedLine>(name).map((vector) => {
    let { policy } = vector;
    const steps: Step[] = [];
    const expected: string[] = [];
    for (const line of vector.steps) {
      if ('policy' in line) {
        policy = { ...policy, ...line.policy };
      } else if ('cost' in line) {
        steps.push({ op: 'check', policy, now: line.at, cost: line.cost });
        expected.push(`${decisionText(line)} ${line.state ?? '-'}`);
      } else if ('force' in line) {
        steps.push({
          op: 'force',
          policy,
          now: line.at,
          cost: line.force,
          chargedAt: line.chargedAt ?? line.at,
        });
        expected.push(`${decisionText(line)} ${line.state}`);
      } else {
        steps.push({
          op: 'refund',
          policy,
          now: line.at,
          cost: line.refund,
          chargedAt: line.chargedAt,
        });
        expected.push(`- ${line.state}`);
      }
    }
    return { name: vector.name, steps, expected };
  });
}

export function permitCases(): Case<PermitStep>[] {
  return read<ConcurrencyPolicy, PermitLine>('concurrency').map((vector) => {
    let { policy } = vector;
    const steps: PermitStep[] = [];
    const expected: string[] = [];
    for (const line of vector.steps) {
      if ('policy' in line) {
        policy = { ...policy, ...line.policy };
        continue;
      }
      let result = '-';
      if ('acquire' in line) {
        steps.push({ op: 'acquire', policy, permit: line.acquire, now: line.at });
        result = decisionText(line);
      } else if ('renew' in line) {
        steps.push({ op: 'renew', policy, permit: line.renew, now: line.at });
        result = yesOrNo(line.held);
      } else if ('release' in line) {
        steps.push({ op: 'release', policy, permit: line.release, now: line.at });
        result = yesOrNo(line.held);
      } else if ('corrupt' in line) {
        steps.push({ op: 'corrupt', policy, permit: line.corrupt, now: line.at });
      } else {
        steps.push({ op: 'count', policy, permit: '', now: line.at });
      }
      expected.push(`${result} ${line.permits}`);
    }
    return { name: vector.name, steps, expected };
  });
}

function yesOrNo(isTrue: boolean): string {
  return isTrue ? 'yes' : 'no';
}
