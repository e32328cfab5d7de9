/** Starts a driver, which is a process that runs instances of Sluice, and sends commands to it. */
import type { ChildProcess } from 'node:child_process';
import { end, hasEnded, spawnOwned } from '../../test/support/machine/child.ts';

/**
 * A process that answers each command with a report. It is killed when it is disposed of, or when
 * this process ends.
 */
export class DriverProcess<Command extends { readonly kind: string }, Report>
  implements AsyncDisposable
{
  readonly #child: ChildProcess;

  /** The program in `file` gets `settings` as its only argument, in JSON. */
  constructor(file: string, settings: object, nodeFlags: readonly string[] = []) {
    const args = [...nodeFlags, file, JSON.stringify(settings)];
    this.#child = spawnOwned(process.execPath, args, {
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
  }

  /** Resolves when the driver has executed the command. Rejects if the driver has ended. */
  send(command: Command): Promise<Report> {
    const child = this.#child;
    return new Promise((resolve, reject) => {
      const onEnd = (): void => reject(new Error(`a driver has ended at ${command.kind}`));
      if (hasEnded(child)) return onEnd();

      child.once('exit', onEnd);
      child.once('message', (report: Report) => {
        child.off('exit', onEnd);
        resolve(report);
      });
      child.send(command, (error) => {
        if (error !== null) onEnd();
      });
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await end(this.#child, 'SIGKILL');
  }
}
