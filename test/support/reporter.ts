/**
 * The output of `npm test`: Node's reporter `spec`, without the tests that pass. Its reporter `dot`
 * has no summary, and hides what a file prints, such as the reason why it has crashed.
 */
import { Readable } from 'node:stream';
import type { TestEvent } from 'node:test/reporters';
import { spec } from 'node:test/reporters';

// biome-ignore lint/style/noDefaultExport: `--test-reporter` requires it.
export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  yield* Readable.from(events).filter(needsAttention).compose(new spec());
}

function needsAttention(event: TestEvent): boolean {
  switch (event.type) {
    case 'test:start':
      return false;
    case 'test:pass':
      return event.data.skip !== undefined || event.data.todo !== undefined;
    case 'test:diagnostic':
      // The lines of the summary belong to no file.
      return event.data.file === undefined || event.data.level !== 'info';
    default:
      return true;
  }
}
