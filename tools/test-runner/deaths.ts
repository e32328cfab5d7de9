/**
 * Explains why the process of a group or of a file has failed: by a signal, a leak, or an uncaught
 * error outside a test. Node's reporter `spec` says only "test failed" about it.
 */
import { readFileSync } from 'node:fs';
import { relative } from 'node:path';
import type { EventData } from 'node:test';
import type { TestEvent } from 'node:test/reporters';
import { reportsTimes } from './file-times.ts';
import { GROUPS } from './groups.ts';

/** Node.js prints a stack and its version after the message of a crash. */
const MAX_OUTPUT_LINES = 20;
const MAX_COLUMNS = 240;

export interface Failure {
  readonly title: string;
  readonly details: readonly string[];
}

export class Deaths {
  readonly failures: Failure[] = [];
  readonly #lastOutput = new Map<string, string[]>();
  /** The index is the nesting. The runner reports the tests of one process after the other. */
  readonly #names: string[] = [];
  /** The last test or suite that has ended within a top-level suite which is still open. */
  #lastReported: string | undefined;

  /** Takes every event of a run. */
  add(event: TestEvent): void {
    if (reportsTimes(event)) return;

    const { type, data } = event;
    // An uncaught error after the end of its test arrives as a diagnostic.
    const isDiagnostic = type === 'test:diagnostic' && data.nesting === 0;

    if (type === 'test:stdout' || type === 'test:stderr' || isDiagnostic) {
      const path = pathOf(data);
      const lines = [...(this.#lastOutput.get(path) ?? []), ...linesOf(data.message)];
      this.#lastOutput.set(path, lines.slice(-MAX_OUTPUT_LINES));
    } else if (type === 'test:start') {
      this.#names[data.nesting] = data.name;
    } else if (type === 'test:pass' || type === 'test:fail') {
      if (type === 'test:fail') this.#addIfDeath(data);
      const names = this.#names.slice(0, data.nesting + 1);
      this.#lastReported = data.nesting === 0 ? undefined : names.join(' > ');
    }
  }

  #addIfDeath(test: EventData.TestFail): void {
    const ending = endingOf(test.details.error);
    if (ending === undefined) return;

    const path = pathOf(test);
    const position = this.#lastReported ? [`last reported: ${this.#lastReported}`] : [];
    this.failures.push({
      title: `${nameOf(path)} has ended with ${ending}`,
      details: [...position, ...(this.#lastOutput.get(path) ?? [])],
    });
  }
}

/** Returns the signal or the exit code if a process has failed, and `undefined` for a test. */
export function endingOf(error: Error): string | undefined {
  if (!('exitCode' in error && 'signal' in error)) return undefined;
  return String(error.signal ?? `exit code ${error.exitCode}`);
}

/** Returns the title on one line, and the details indented below it. */
export function formatFailure({ title, details }: Failure): string {
  const lines = details.map((line) => `    ${line.slice(0, MAX_COLUMNS)}\n`);
  return `✖ ${title}\n${lines.join('')}`;
}

/** Returns the lines of a text that are not blank. */
export function linesOf(text: string): string[] {
  return text.split('\n').filter((line) => line.trim() !== '');
}

/** Names a generated file after its group. A process can crash before it reports the name. */
function nameOf(path: string): string {
  if (!path.startsWith(GROUPS)) return path;

  const group = /^describeGroup\("(.*?)"/m.exec(readFileSync(path, 'utf8'))?.[1];
  return `the group ${group ?? path}`;
}

function pathOf({ file = '.' }: { readonly file?: string | undefined }): string {
  return relative('.', file);
}
