/** Counts the skipped tests of a run by their reason, for `reporter.ts`. */
import type { EventData } from 'node:test';
import { plural } from '../../src/base/text/plural.ts';
import {
  installHint,
  isServerName,
  missingServers,
  NOT_INSTALLED,
  serversFor,
} from '../../test/support/servers/servers.ts';

/** The tests in a suite with the option `skip` are never declared, so only the suite counts. */
type Counts = Record<'test' | 'suite', number>;

export class Skips {
  readonly #byReason = new Map<string, Counts>();

  /** Counts a test or suite if it was skipped. Its name stands in for a missing reason. */
  add({ name, skip, details }: EventData.TestPass): void {
    if (skip === undefined) return;

    const reason = typeof skip === 'string' ? skip : name;
    const counts = this.#byReason.get(reason) ?? { test: 0, suite: 0 };
    counts[details.type ?? 'test']++;
    this.#byReason.set(reason, counts);
  }

  /** Yields a line for each reason, which `.ci/run` finds by its start, and what to install. */
  *lines(): Generator<string> {
    for (const [reason, counts] of this.#byReason) {
      yield `skipped ${formatCounts(counts)}: ${reason}\n`;
    }

    const named = [...this.#byReason.keys()]
      .map((reason) => reason.replace(NOT_INSTALLED, ''))
      .filter(isServerName);
    if (named.length === 0) return;

    // A test names only the first server that it lacks, such as etcd but not etcdctl.
    const missing = new Set([...missingServers(serversFor('test')), ...named]);
    yield `${installHint([...missing])}\n`;
  }
}

function formatCounts(counts: Counts): string {
  return Object.entries(counts)
    .filter(([, count]) => count > 0)
    .map(([noun, count]) => plural(count, noun))
    .join(' and ');
}
