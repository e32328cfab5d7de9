/**
 * The output of `npm test`: Node's reporter `spec`, with a line for each finished folder instead of
 * the tests that pass. Its reporter `dot` has no summary, and hides what a file prints, such as the
 * reason why it has crashed.
 */
import { Readable } from 'node:stream';
import type { TestEvent } from 'node:test/reporters';
import { spec } from 'node:test/reporters';

// biome-ignore lint/style/noDefaultExport: `--test-reporter` requires it.
export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  yield* Readable.from(events).map(showProgress).filter(needsAttention).compose(new spec());
}

/**
 * Turns the end of a group of `groups.ts` into a line of output. Only `test:complete` arrives at
 * once: the runner holds back other events until the groups before this one have ended.
 */
function showProgress(event: TestEvent): TestEvent {
  if (event.type !== 'test:complete') return event;

  const { name, nesting, details, file = '' } = event.data;
  if (nesting > 0 || details.type !== 'suite') return event;

  const seconds = (details.duration_ms / 1000).toFixed(1);
  const message = `${details.passed ? '✔' : '✖'} ${name} (${seconds} s)\n`;
  return { type: 'test:stdout', data: { file, message } };
}

function needsAttention(event: TestEvent): boolean {
  switch (event.type) {
    case 'test:start':
      return false;
    case 'test:pass':
      return event.data.skip !== undefined || event.data.todo !== undefined;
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
