/** Starts a driver, and sends commands to it. */
import type { ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { end, hasEnded, spawnOwned } from '../../../test/support/machine/child.ts';
import type { Command, DriverReport, DriverSettings } from './messages.ts';

const DRIVER_FILE = join(import.meta.dirname, 'driver.ts');

/** A process of `driver.ts`. It is killed when it is disposed of, or when this process ends. */
export class DriverProcess implements AsyncDisposable {
  readonly #child: ChildProcess;

  /** @param heapMegabytes the driver ends if its instances need more memory */
  constructor(settings: DriverSettings, heapMegabytes: number) {
    const args = [`--max-old-space-size=${heapMegabytes}`, DRIVER_FILE, JSON.stringify(settings)];
    this.#child = spawnOwned(process.execPath, args, {
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
  }

  /** Resolves when the driver has executed the command. Rejects if the driver has ended. */
  send(command: Command): Promise<DriverReport> {
    const child = this.#child;
    return new Promise((resolve, reject) => {
      const onEnd = (): void => reject(new Error(`a driver has ended at ${command.kind}`));
      if (hasEnded(child)) return onEnd();

      child.once('exit', onEnd);
      child.once('message', (report: DriverReport) => {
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
