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

/** The time in which a limit has stored usage. */
interface Span extends Period {
  readonly firstEnd: number;
  readonly lastStart: number;
}

/** The stored periods of all limits, as the list of one limit needs them. */
export class StoredLimits {
  readonly #listed: string;
  readonly #configured: ReadonlySet<string>;
  readonly #totals = new Map<string, Total>();
  readonly #spans = new Map<string, Span>();

  /** All names of limits are the names under which usage is stored. */
  constructor(listed: string, configured: ReadonlySet<string>) {
    this.#listed = listed;
    this.#configured = configured;
  }

  /** Adds a period by its stored name. A name can be added twice. */
  add(name: string): void {
    const total = parseTotal(name);
    if (total === undefined) return;

    const { limit, start, end } = total;
    if (limit === this.#listed) this.#totals.set(name, total);

    const span = this.#spans.get(limit) ?? { start, end, firstEnd: end, lastStart: start };
    this.#spans.set(limit, {
      start: Math.min(span.start, start),
      end: Math.max(span.end, end),
      firstEnd: Math.min(span.firstEnd, end),
      lastStart: Math.max(span.lastStart, start),
    });
  }

  /** Returns the stored periods of the listed limit. */
  totals(): Total[] {
    return [...this.#totals.values()];
  }

  /** Returns the other limits that are not configured, but have usage at any time or in `period`. */
  formerNames(period?: Period): string[] {
    return this.#othersIn(period).filter((name) => !this.#configured.has(name));
  }

  /** Returns whether the listed limit may have usage under another name in this period. */
  isSplitIn(period: Period): boolean {
    const listed = this.#listed;
    return this.#othersIn(period).some(
      (other) => this.#mayReplace(listed, other) || this.#mayReplace(other, listed),
    );
  }

  #othersIn(period: Period | undefined): string[] {
    const overlaps = ({ start, end }: Period): boolean =>
      period === undefined || (start < period.end && period.start < end);
    return [...this.#spans]
      .filter(([name, span]) => name !== this.#listed && overlaps(span))
      .map(([name]) => name);
  }

  /** Returns whether `former` is gone, and `later` has no usage before the last period of `former`. */
  #mayReplace(later: string, former: string): boolean {
    const span = this.#spans.get(former);
    if (span === undefined || this.#configured.has(former)) return false;

    const firstEnd = this.#spans.get(later)?.firstEnd;
    return firstEnd === undefined || firstEnd > span.lastStart;
  }
}
