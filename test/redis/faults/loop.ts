/** Repeats an action in the background of a test. */
import { setTimeout as sleep } from 'node:timers/promises';

export class Loop implements AsyncDisposable {
  readonly #ended: Promise<void>;
  #isStopped = false;

  /** Runs `action` at most once per interval, and never twice at the same time. */
  constructor(intervalMs: number, action: () => Promise<unknown>) {
    this.#ended = this.#run(intervalMs, action);
  }

  /** Waits until the current run of the action has ended. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#ended;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #run(intervalMs: number, action: () => Promise<unknown>): Promise<void> {
    while (!this.#isStopped) await Promise.all([action(), sleep(intervalMs)]);
  }
}
