/**
 * `sluice replay --against` runs one access log through two configurations. This file finds the
 * requests that only one of them denies, so that operators see whom a change would affect.
 */
import { SpaceSaving } from '../dashboard/counting/space-saving.ts';
import { exampleText } from './logs/example-text.ts';
import type { TimedRequest } from './logs/request-sorter.ts';
import type { ReplayDecision } from './virtual-instance.ts';

/** How often two configurations agree, and which requests only one of them denies. */
export type DifferenceReport = ReturnType<Difference['report']>;
/** Requests that only one of the configurations denies. */
export type SideReport = DifferenceReport['onlyFirst'];

export interface Example {
  readonly file: string;
  readonly line: number;
  readonly atMs: number;
  readonly method: string;
  readonly target: string;
  readonly client: string;
  readonly limits: readonly string[];
}

/** Compares the decisions under two configurations, in bounded memory. */
export class Difference {
  readonly #onlyFirst = new Side();
  readonly #onlySecond = new Side();
  #bothDeny = 0;
  #bothAllow = 0;

  /** Counts the decisions of both configurations on one request. */
  add(request: TimedRequest, first: ReplayDecision, second: ReplayDecision): void {
    const firstDenies = first.denied.length > 0;
    const secondDenies = second.denied.length > 0;
    if (firstDenies && secondDenies) this.#bothDeny += 1;
    else if (firstDenies) this.#onlyFirst.add(request, first);
    else if (secondDenies) this.#onlySecond.add(request, second);
    else this.#bothAllow += 1;
  }

  /** Returns the comparison of all requests so far. */
  report() {
    return {
      bothDeny: this.#bothDeny,
      bothAllow: this.#bothAllow,
      onlyFirst: this.#onlyFirst.report(),
      onlySecond: this.#onlySecond.report(),
    };
  }
}

const CLIENTS_FOLLOWED = 256;
const CLIENTS_SHOWN = 10;
const EXAMPLES = 3;
const MAX_METHOD_CHARACTERS = 20;
const MAX_TARGET_CHARACTERS = 200;

/** Sums up the requests that one configuration denies and the other allows. */
class Side {
  readonly #limits = new Map<string, number>();
  readonly #routes = new Map<string, number>();
  readonly #clients = new SpaceSaving(CLIENTS_FOLLOWED);
  readonly #examples: Example[] = [];
  #denied = 0;

  add(
    { entry, file, line, at }: TimedRequest,
    { denied, route = '', client }: ReplayDecision,
  ): void {
    this.#denied += 1;
    for (const limit of denied) increment(this.#limits, limit);
    increment(this.#routes, route);
    this.#clients.add(client);
    if (this.#examples.length >= EXAMPLES) return;
    const { method, target } = entry;
    this.#examples.push({
      file,
      line,
      atMs: at,
      method: exampleText(method, MAX_METHOD_CHARACTERS),
      target: exampleText(target, MAX_TARGET_CHARACTERS),
      client,
      limits: denied,
    });
  }

  report() {
    return {
      denied: this.#denied,
      byLimit: mostFirst(this.#limits).map(([limit, denied]) => ({ limit, denied })),
      byRoute: mostFirst(this.#routes).map(([route, denied]) => ({ route, denied })),
      /** Addresses, most first. */
      topClients: this.#clients.summary().keys.slice(0, CLIENTS_SHOWN),
      examples: this.#examples,
    };
  }
}

function increment(counts: Map<string, number>, name: string): void {
  counts.set(name, (counts.get(name) ?? 0) + 1);
}

/** Sorts by count, the highest first, and equal counts by name. */
function mostFirst(counts: ReadonlyMap<string, number>): [string, number][] {
  return [...counts].sort(([a, m], [b, n]) => n - m || (a < b ? -1 : 1));
}
