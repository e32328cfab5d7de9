/** Controls a load generator, which runs in its own process. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { end, spawnOwned } from '../../../test/support/machine/child.ts';
import type { Command, Progress } from './messages.ts';

const REPLY_TIMEOUT_MS = 20_000;

/** The process of the clients or of the origin. */
export class Generator {
  readonly #child: ChildProcess;

  private constructor(child: ChildProcess) {
    this.#child = child;
  }

  /** Resolves when the origin listens, or when all clients have connected. */
  static async start(name: 'clients' | 'origin', args: readonly string[]): Promise<Generator> {
    const file = join(import.meta.dirname, `${name}.ts`);
    const generator = new Generator(
      spawnOwned(process.execPath, [file, ...args], {
        stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
      }),
    );
    try {
      await generator.#readProgress();
    } catch (error) {
      await generator[Symbol.asyncDispose]();
      throw new Error(`${name}.ts did not become ready`, { cause: error });
    }
    return generator;
  }

  /** Resolves when the generator has executed the command. */
  send(command: Command): Promise<Progress> {
    this.#child.send(command);
    return this.#readProgress();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await end(this.#child, 'SIGKILL');
  }

  async #readProgress(): Promise<Progress> {
    const signal = AbortSignal.timeout(REPLY_TIMEOUT_MS);
    const [progress] = await once(this.#child, 'message', { signal });
    return progress;
  }
}
