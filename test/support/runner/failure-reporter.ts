/**
 * A second reporter, which writes the short list of failed tests that ends the output of `.ci/run`.
 * The list of Node's reporter `spec` has no bound, and says only "test failed" about a file that
 * has crashed or hangs.
 */
import { relative } from 'node:path';
import type { EventData } from 'node:test';
import type { TestEvent } from 'node:test/reporters';
import { inspect } from 'node:util';

/** The first failures are listed with their errors, and later ones only with their names. */
const MAX_ERRORS = 8;
const MAX_NAMES = 40;
const MAX_ERROR_LINES = 12;
/** Node.js prints a stack and its version after the message of a crash. */
const MAX_OUTPUT_LINES = 20;
const MAX_COLUMNS = 240;

interface Failure {
  readonly title: string;
  readonly details: readonly string[];
}

// biome-ignore lint/style/noDefaultExport: `--test-reporter` requires it.
export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  const failures = await failuresIn(events);

  for (const [index, { title, details }] of failures.slice(0, MAX_NAMES).entries()) {
    yield `✖ ${title}\n`;
    if (index >= MAX_ERRORS) continue;
    for (const line of details) yield `    ${line.slice(0, MAX_COLUMNS)}\n`;
  }
  if (failures.length > MAX_NAMES) yield `and ${failures.length - MAX_NAMES} more\n`;
}

/** Returns the failures. Canceled tests come last, because another failure usually is the cause. */
async function failuresIn(events: AsyncIterable<TestEvent>): Promise<Failure[]> {
  const failed: Failure[] = [];
  const canceled: Failure[] = [];
  const lastOutput = new Map<string, string[]>();

  for await (const { type, data } of events) {
    // An uncaught error after the end of its test arrives as a diagnostic.
    if (type === 'test:stderr' || (type === 'test:diagnostic' && data.nesting === 0)) {
      const path = pathOf(data);
      const lines = [...(lastOutput.get(path) ?? []), ...linesOf(data.message)];
      lastOutput.set(path, lines.slice(-MAX_OUTPUT_LINES));
    } else if (type === 'test:fail' && data.todo === undefined) {
      const failureType = Reflect.get(data.details.error, 'failureType');
      if (failureType === 'subtestsFailed') continue;

      const list = failureType === 'cancelledByParent' ? canceled : failed;
      list.push(failureOf(data, lastOutput.get(pathOf(data)) ?? []));
    }
  }
  return [...failed, ...canceled];
}

/** Describes a failed test by its error, and a failed process by the last lines of its `output`. */
function failureOf(test: EventData.TestFail, output: readonly string[]): Failure {
  const { error } = test.details;
  if ('exitCode' in error && 'signal' in error) {
    const ending = error.signal ?? `exit code ${error.exitCode}`;
    return { title: `${pathOf(test)} has ended with ${ending}`, details: output };
  }
  // The location of a test would not help: it is the wrapper in `skip-without-servers.ts`.
  return { title: test.name, details: detailsOf(error.cause) };
}

/** Returns the first lines of an error, and of its cause, in which fast-check puts the assertion. */
function detailsOf(error: unknown): string[] {
  const firstLinesOf = (value: unknown) => linesOf(inspect(value)).slice(0, MAX_ERROR_LINES);
  if (!(error instanceof Error) || error.cause === undefined) return firstLinesOf(error);
  return [...firstLinesOf(error), 'caused by:', ...firstLinesOf(error.cause)];
}

function pathOf({ file = '.' }: { readonly file?: string | undefined }): string {
  return relative('.', file);
}

function linesOf(text: string): string[] {
  return text.split('\n').filter((line) => line.trim() !== '');
}
