/** Remote procedure calls between a supervisor and one of its workers. */
import assert from 'node:assert/strict';
import type { Clock } from '../../base/clock.ts';
import type { ErrorCode } from '../../base/errors.ts';
import { codeOf, framesOf, reasonOf, SluiceError, StoreError } from '../../base/errors.ts';
import { TransientMap } from '../../base/transient-map.ts';

/** All calls and results of one iteration of the event loop. */
interface Message<Value = unknown> {
  readonly calls: readonly Call<Value>[];
  readonly results: readonly Result<Value>[];
}

/** The ID of a call whose caller expects no result. */
const NOTIFICATION_ID = 0;

type Call<Value = unknown> = readonly [id: number, name: string, ...args: Value[]];
type Result<Value = unknown> = readonly [id: number, value: Value, error?: SentError];
interface SentError {
  /** The code of a `SluiceError`. */
  readonly code: ErrorCode | undefined;
  /** The code of another error, such as `EMFILE`. */
  readonly systemCode: string | undefined;
  readonly name: string;
  readonly message: string;
  readonly frames: readonly string[];
}

/** The functions that a process offers, by name. `protocol.ts` has the tables of both sides. */
export type Api = Readonly<Record<string, (...args: never[]) => unknown>>;

/** The implementation of an {@link Api}. Each function may be asynchronous. */
export type Handlers<Local extends Api> = {
  readonly [Name in keyof Local]: (
    ...args: Parameters<Local[Name]>
  ) => ReturnType<Local[Name]> | Promise<ReturnType<Local[Name]>>;
};

/** The function that sends a message to the process at the other end. */
export type Send = (message: object) => void;

/**
 * Calls functions of another process of this instance. Arguments and results pass through JSON. All
 * calls of one iteration of the event loop leave in one message, because a message costs more than
 * the calls in it. `Remote` lists the functions of the other process.
 */
export class Link<Remote extends Api> {
  readonly #clock: Clock;
  readonly #send: Send;
  readonly #handlers: Api;
  readonly #onNotifyError: (error: unknown) => void;
  #pending = new TransientMap<number, Omit<PromiseWithResolvers<never>, 'promise'>>();
  #lastId = 0;
  #calls: Call[] = [];
  #results: Result[] = [];
  #isScheduled = false;
  #closed: Error | undefined;

  /**
   * @param handlers the {@link Handlers} that the other process can call
   * @param onNotifyError receives the errors of handlers for whose result the caller does not wait
   */
  constructor(clock: Clock, send: Send, handlers: Api, onNotifyError: (error: unknown) => void) {
    this.#clock = clock;
    this.#send = send;
    this.#handlers = handlers;
    this.#onNotifyError = onNotifyError;
  }

  /** Resolves with the result. Rejects with the error of the other process, or if it ends first. */
  call<Name extends keyof Remote & string>(
    name: Name,
    ...args: Parameters<Remote[Name]>
  ): Promise<ReturnType<Remote[Name]>> {
    if (this.#closed !== undefined) return Promise.reject(this.#closed);
    const id = ++this.#lastId;
    const result = Promise.withResolvers<ReturnType<Remote[Name]>>();
    this.#pending.set(id, result);
    this.#calls.push([id, name, ...args]);
    this.#schedule();
    return result.promise;
  }

  /** Calls a function without waiting for its result. The other process logs its errors. */
  notify<Name extends keyof Remote & string>(name: Name, ...args: Parameters<Remote[Name]>): void {
    if (this.#closed !== undefined) return;
    this.#calls.push([NOTIFICATION_ID, name, ...args]);
    this.#schedule();
  }

  /** Handles a message of the other process. Messages after {@link close} are ignored. */
  receive(message: unknown): void {
    if (this.#closed !== undefined) return;
    // The compiler has checked the values at the sender. As `never`, they fit every recipient.
    const { calls, results } = message as Message<never>;
    for (const [id, value, error] of results) {
      const result = this.#pending.get(id);
      this.#pending.delete(id);
      if (error === undefined) result?.resolve(value);
      else result?.reject(errorOf(error));
    }
    for (const [id, name, ...args] of calls) this.#run(id, name, args);
  }

  /** Rejects all calls, because the other process has ended. */
  close(error: Error): void {
    this.#closed = error;
    this.#pending.each(({ reject }) => reject(error));
    this.#pending = new TransientMap();
  }

  #run(id: number, name: string, args: readonly never[]): void {
    const failed = (error: unknown): void => {
      if (id === NOTIFICATION_ID) this.#onNotifyError(error);
      else this.#reply([id, null, sendableError(error)]);
    };
    try {
      const handler = this.#handlers[name] ?? assert.fail(`the call ${name} has no handler`);
      const value = handler(...args);
      if (value instanceof Promise) value.then((later) => this.#reply([id, later]), failed);
      else this.#reply([id, value]);
    } catch (error) {
      failed(error);
    }
  }

  #reply(result: Result): void {
    const [id] = result;
    if (id === NOTIFICATION_ID || this.#closed !== undefined) return;
    this.#results.push(result);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.endOfIteration(() => {
      const message: Message = { calls: this.#calls, results: this.#results };
      this.#calls = [];
      this.#results = [];
      this.#isScheduled = false;
      if (this.#closed === undefined) this.#send(message);
    });
  }
}

function sendableError(error: unknown): SentError {
  return {
    code: error instanceof SluiceError ? error.code : undefined,
    systemCode: codeOf(error),
    name: error instanceof Error ? error.name : 'Error',
    message: reasonOf(error),
    frames: framesOf(error),
  };
}

/** Restores an error of the other process, with the stack frames of that process. */
function errorOf({ code, systemCode, name, message, frames }: SentError): Error {
  if (code === undefined) {
    const stack = [`${name}: ${message}`, ...frames].join('\n    ');
    return Object.assign(new Error(message), { name, code: systemCode, stack });
  }
  return code.startsWith('SLUICE_STORE_')
    ? new StoreError(code, message)
    : new SluiceError(code, message);
}
