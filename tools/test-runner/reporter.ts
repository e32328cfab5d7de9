/**
 * The output of the test scripts: Node's reporter `spec`, followed by the times of the files,
 * the reasons for skips, and the last output of each process that has crashed or leaked. A failed
 * test is also printed immediately, with its error, so that an interrupted run does not lose it.
 *
 * A run of groups gets a line for each group instead of the tests that pass or are skipped.
 * Node's reporter `dot` has no summary, and hides what a file prints, such as why it has crashed.
 */
import { Readable } from 'node:stream';
import type { TestEvent } from 'node:test/reporters';
import { spec } from 'node:test/reporters';
import { inspect } from 'node:util';
import { Deaths, endingOf, formatFailure, linesOf } from './deaths.ts';
import { FileTimes, reportsTimes } from './file-times.ts';
import { GROUPS } from './groups.ts';
import { Skips } from './skips.ts';

/** A run of groups has hundreds of files, so it lists only the slowest ones outside of CI. */
const MAX_LISTED_FILES = process.env['CI'] === undefined ? 10 : Number.POSITIVE_INFINITY;

/** These types of failure only follow from the failure of another test or suite. */
const CONSEQUENCES = ['subtestsFailed', 'cancelledByParent'];

// biome-ignore lint/style/noDefaultExport: `--test-reporter` requires it.
export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  const skips = new Skips();
  const deaths = new Deaths();
  const times = new FileTimes();
  const all = Readable.from(trackSkips(events, skips)).filter((event: TestEvent) => {
    deaths.add(event);
    times.add(event);
    return !reportsTimes(event);
  });
  const runsGroups = process.argv.some((argument) => argument.startsWith(GROUPS));
  const withFailures = all.map(showFailure);
  const shown = runsGroups ? withFailures.map(showProgress).filter(needsAttention) : withFailures;

  yield* shown.compose(new spec());
  yield* times.lines(runsGroups ? MAX_LISTED_FILES : Number.POSITIVE_INFINITY);
  yield* skips.lines();
  yield* deaths.failures.map(formatFailure);
}

/** Adds skipped tests to `skips`, and marks a suite as skipped if none of its tests has run. */
async function* trackSkips(
  events: AsyncIterable<TestEvent>,
  skips: Skips,
): AsyncGenerator<TestEvent> {
  // The index is the nesting of an open suite. These events arrive in the order of declaration.
  const hasRunTest: boolean[] = [];

  for await (const event of events) {
    if (event.type === 'test:start') hasRunTest[event.data.nesting] = false;
    if (event.type !== 'test:pass') {
      yield event;
      continue;
    }

    const { details, nesting, skip } = event.data;
    skips.add(event.data);
    if (details.type !== 'suite' && skip === undefined) hasRunTest.fill(true);
    yield hasRunTest[nesting] ? event : { ...event, data: { ...event.data, skip: skip ?? true } };
  }
}

/**
 * Turns the end of a failed test into its name and its error. Only `test:complete` arrives
 * immediately: the runner holds back other events until the files before this one have ended, and
 * `spec` prints errors only at the end of the run.
 */
function showFailure(event: TestEvent): TestEvent {
  if (event.type !== 'test:complete') return event;

  const { name, todo, details, file = '' } = event.data;
  const { error } = details;
  if (error === undefined || todo !== undefined) return event;
  if (CONSEQUENCES.includes(Reflect.get(error, 'failureType'))) return event;

  const ending = endingOf(error);
  const failure =
    ending === undefined
      ? { title: name, details: linesOf(inspect(error.cause)) }
      : { title: `${name} has ended with ${ending}`, details: [] };
  return { type: 'test:stdout', data: { file, message: formatFailure(failure) } };
}

/**
 * Turns the end of a group of `groups.ts` into a line of output. The line has no tick, because
 * `test:complete` does not tell whether all tests of the group were skipped.
 */
function showProgress(event: TestEvent): TestEvent {
  if (event.type !== 'test:complete') return event;

  const { name, nesting, details, file = '' } = event.data;
  if (nesting > 0 || details.type !== 'suite') return event;

  const seconds = (details.duration_ms / 1000).toFixed(1);
  const message = `${details.passed ? 'finished' : '✖'} ${name} (${seconds} s)\n`;
  return { type: 'test:stdout', data: { file, message } };
}

function needsAttention(event: TestEvent): boolean {
  switch (event.type) {
    case 'test:start':
      return false;
    case 'test:pass':
      return event.data.todo !== undefined;
    case 'test:diagnostic':
      // The lines of the summary belong to no file. An uncaught error after the end of its test
      // has the level `info`.
      return (
        event.data.file === undefined ||
        event.data.level !== 'info' ||
        event.data.message.startsWith('Error: ')
      );
    default:
      return true;
  }
}
