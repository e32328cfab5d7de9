/**
 * A second reporter, which writes the short list of failed tests that ends the output of `.ci/run`.
 * The list of Node's reporter `spec` has no bound.
 */
import type { TestEvent } from 'node:test/reporters';
import { inspect } from 'node:util';
import type { Failure } from './deaths.ts';
import { Deaths, endingOf, formatFailure, linesOf } from './deaths.ts';

/** The first failures are listed with their errors, and later ones only with their names. */
const MAX_ERRORS = 8;
const MAX_NAMES = 40;
const MAX_ERROR_LINES = 12;

// biome-ignore lint/style/noDefaultExport: `--test-reporter` requires it.
export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  const failures = await failuresIn(events);

  for (const [index, { title, details }] of failures.slice(0, MAX_NAMES).entries()) {
    yield formatFailure({ title, details: index < MAX_ERRORS ? details : [] });
  }
  if (failures.length > MAX_NAMES) yield `and ${failures.length - MAX_NAMES} more\n`;
}

/** Returns the failures. Canceled tests come last, because another failure usually is the cause. */
async function failuresIn(events: AsyncIterable<TestEvent>): Promise<Failure[]> {
  const deaths = new Deaths();
  const failed: Failure[] = [];
  const canceled: Failure[] = [];

  for await (const event of events) {
    deaths.add(event);
    const { type, data } = event;
    if (type !== 'test:fail' || data.todo !== undefined) continue;
    if (endingOf(data.details.error) !== undefined) continue;

    const failureType = Reflect.get(data.details.error, 'failureType');
    if (failureType === 'subtestsFailed') continue;

    const list = failureType === 'cancelledByParent' ? canceled : failed;
    // The location of a test would not help: it is the wrapper in `skip-without-servers.ts`.
    list.push({ title: data.name, details: detailsOf(data.details.error.cause) });
  }
  return [...deaths.failures, ...failed, ...canceled];
}

/** Returns the first lines of an error, and of its cause, in which fast-check puts the assertion. */
function detailsOf(error: unknown): string[] {
  const firstLinesOf = (value: unknown) => linesOf(inspect(value)).slice(0, MAX_ERROR_LINES);
  if (!(error instanceof Error) || error.cause === undefined) return firstLinesOf(error);
  return [...firstLinesOf(error), 'caused by:', ...firstLinesOf(error.cause)];
}
