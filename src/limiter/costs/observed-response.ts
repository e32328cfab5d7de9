/** Collects what a response says about its cost while it passes, once for all limits. */

import type { Buffer } from 'node:buffer';
import type { ErrorLog } from '../../base/logger.ts';
import { fieldValue } from '../../base/network/flat-fields.ts';
import { FIRST_CLIENT_ERROR } from '../../base/network/statuses.ts';
import { LlmResponse } from './llm/llm-response.ts';
import { ResponseFields } from './response-fields.ts';

/** What the limits of a request need to know about the body of its response. */
export interface BodyNeeds {
  /** The paths of the JSON fields that have a cost. */
  readonly fields: readonly string[];
  readonly llmUsage: boolean;
}

/** The response of an upstream, from its header on. */
export class ObservedResponse {
  readonly isError: boolean;
  /** The usage and the generated text. It is undefined unless a limit counts LLM calls. */
  readonly llm: LlmResponse | undefined;
  /** The size of the body so far. */
  bytes = 0;
  /** Whether the body has arrived up to its end. */
  isComplete = false;
  readonly #header: readonly string[];
  readonly #fields: ResponseFields | undefined;

  /** Begins to observe a response. Its `header` has alternating names and values. */
  constructor(status: number, header: readonly string[], needs: BodyNeeds, errors: ErrorLog) {
    this.isError = status >= FIRST_CLIENT_ERROR;
    this.llm = needs.llmUsage ? new LlmResponse(header, errors) : undefined;
    this.#header = header;
    this.#fields =
      needs.fields.length > 0 ? new ResponseFields(needs.fields, header, errors) : undefined;
  }

  /** Returns the value of a header, by its name in lower case. */
  header(name: string): string | undefined {
    return fieldValue(this.#header, name);
  }

  /** Returns the number in one of the needed fields, if it has arrived. */
  amount(path: string): number | undefined {
    return this.#fields?.get(path);
  }

  /** Reads the next part of the body. */
  write(chunk: Buffer): void {
    this.bytes += chunk.length;
    this.llm?.write(chunk);
    this.#fields?.write(chunk);
  }

  /**
   * Calls `done` when all that has arrived is read: at once, unless the body is compressed.
   *
   * @param isComplete false if the response was cut short
   */
  end(isComplete: boolean, done: () => void): void {
    this.isComplete = isComplete;

    const endFields = (): void => {
      if (this.#fields === undefined) done();
      else this.#fields.end(done);
    };
    if (this.llm === undefined) endFields();
    else this.llm.end(endFields, isComplete);
  }
}
