/**
 * Finds the limits that have stored usage, and those that may be one limit under two names.
 *
 * Usage is stored under the name of its limit, so a rename splits a period between two lists. It
 * looks like the removal of one limit and the addition of another, so Sluice cannot add the lists
 * up. It marks both as incomplete instead, because a script that reads one would bill too little.
 */
import type { Period } from '../../base/calendar.ts';
import type { Total } from '../../limiter/plans/usage-periods.ts';
import { parseTotal } from '../../limiter/plans/usage-periods.ts';
import { middleOf, unitOf } from './period-selection.ts';

/** The first and the last period in which a limit has stored usage. */
interface Span {
  readonly first: Period;
  readonly last: Period;
}

/** The stored periods of all limits, as the list of one limit needs them. */
export class StoredLimits {
  readonly #listed: string;
  readonly #configured: ReadonlySet<string>;
  readonly #totals = new Map<string, Total>();
  readonly #spans = new Map<string, Span>();

  /** `listed` and `configured` are stored names, as `storedLimitName` returns them. */
  constructor(listed: string, configured: ReadonlySet<string>) {
    this.#listed = listed;
    this.#configured = configured;
  }

  /** Adds a period by its stored name. A name can be added twice. */
  add(name: string): void {
    const total = parseTotal(name);
    if (total === undefined) return;

    const { limit } = total;
    if (limit === this.#listed) this.#totals.set(name, total);

    const { first, last } = this.#spans.get(limit) ?? { first: total, last: total };
    this.#spans.set(limit, {
      first: total.start < first.start ? total : first,
      last: total.end > last.end ? total : last,
    });
  }

  /** Returns the stored periods of the listed limit. */
  totals(): Total[] {
    return [...this.#totals.values()];
  }

  /** Returns the other limits that are not configured, but have usage in `period`, or at all. */
  formerNames(period?: Period): string[] {
    const overlaps = ({ first, last }: Span): boolean =>
      period === undefined || (first.start < period.end && period.start < last.end);
    return this.#others()
      .filter(([name, span]) => !this.#configured.has(name) && overlaps(span))
      .map(([name]) => name);
  }

  /** Returns whether the listed limit may have usage under another name in this period. */
  isSplitIn({ start, end }: Period): boolean {
    const listed = this.#listed;
    // The last period of a former limit goes on after the rename, but its later days have no usage.
    return this.#others()
      .filter(([, { first, last }]) => first.start < end && start < middleOf(last))
      .some(([other]) => this.#mayReplace(listed, other) || this.#mayReplace(other, listed));
  }

  #others(): [name: string, span: Span][] {
    return [...this.#spans].filter(([name]) => name !== this.#listed);
  }

  /** Returns whether `former` is gone, and the periods of `later` continue its periods. */
  #mayReplace(later: string, former: string): boolean {
    const last = this.#spans.get(former)?.last;
    if (last === undefined || this.#configured.has(former)) return false;

    const first = this.#spans.get(later)?.first;
    return first === undefined || (first.end > last.start && unitOf(first) === unitOf(last));
  }
}
