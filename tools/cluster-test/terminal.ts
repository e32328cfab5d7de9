/** Runs the code blocks of a guide as its reader would, and compares their output with the guide. */
import assert from 'node:assert/strict';
import type { Sandbox } from './sandbox.ts';
import { waitUntil } from './wait.ts';

/**
 * Removes what differs between runs: times, the alignment of columns, and the value of a metric
 * above zero, which depends on the pod that kubectl has picked.
 */
function normalize(output: string): string {
  return output
    .replaceAll(/\b(last|full in) \d+ ?[smh]\b/g, '$1 TIME')
    .replaceAll(/\bat \d{4}-\S+Z\b/g, 'at TIME')
    .replaceAll(/^(sluice_\S+) [1-9]\d*$/gm, '$1 VALUE')
    .replaceAll(/\s+/g, ' ')
    .trim();
}

/** Returns whether `output` is what the guide shows, where one `…` may stand for omitted lines. */
function matches(output: string, shown: string): boolean {
  const actual = normalize(output);
  const [start = '', end] = shown.split('…').map(normalize);
  if (end === undefined) return actual === start;
  return actual.startsWith(start) && actual.endsWith(end);
}

/** The first terminal of the reader. */
export class Terminal {
  readonly #sandbox: Sandbox;
  /** Sets the reader's variables. Each command gets a new shell, so each command repeats this. */
  #setup = '';

  constructor(sandbox: Sandbox) {
    this.#sandbox = sandbox;
  }

  setVariables(commands: string, pasted: string): void {
    this.#setup = `{\n${commands}\n} <<< ${pasted}\n`;
  }

  /** Runs a block of commands, or the command after the prompt of a console block. */
  run(block: string | undefined): Promise<string> {
    assert.ok(block, 'a step of the guide lacks a code block');
    const command = /^\$ (.*)/.exec(block)?.[1] ?? block;
    return this.#sandbox.run(this.#setup + command);
  }

  /** Runs the command of a console block once. Rejects unless it prints what the block shows. */
  async check(block = ''): Promise<void> {
    const output = await this.run(block);
    const shown = block.slice(block.indexOf('\n'));
    assert.ok(matches(output, shown), `${block}\n\nThe output was:\n${output}`);
  }

  /** Repeats a check, for a change that takes time to reach all pods. */
  async waitFor(block: string | undefined): Promise<void> {
    let failure: unknown;
    const passes = async (): Promise<boolean> => {
      failure = await this.check(block).catch((error: unknown) => error);
      return failure === undefined;
    };
    await waitUntil('a check passes', passes).catch((timeout) => {
      throw new Error(`${timeout}\n${failure}`);
    });
  }
}

/** Runs `steps` while a port-forward is running, as in the reader's second terminal. */
export async function withPortForward(
  sandbox: Sandbox,
  command: string,
  steps: () => Promise<void>,
): Promise<void> {
  // The log of an earlier port-forward would end the wait too soon.
  await sandbox.run('rm -f forward.log');
  const runSteps = async (): Promise<void> => {
    // If another program has one of the ports, it must not get the requests.
    await waitUntil('kubectl listens on the ports 8080 and 9088', async () => {
      const log = await sandbox.run('touch forward.log; cat forward.log');
      return [8080, 9088].every((port) => log.includes(`Forwarding from 127.0.0.1:${port}`));
    });
    await steps();
  };

  const running = runSteps();
  const script = `${command} >forward.log & cat; kill $!; wait`;
  await Promise.all([running, sandbox.run(script, [], running)]);
}
