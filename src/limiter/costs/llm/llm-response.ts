/**
 * Follows the response of an LLM API while it passes, in bounded memory. The body can be a JSON
 * object, an array of objects, server-sent events, or one object on each line.
 */

import type { Buffer } from 'node:buffer';
import type { ErrorLog } from '../../../base/logger.ts';
import { fieldValue } from '../../../base/network/flat-fields.ts';
import { JsonFields } from '../../../request/body/json-fields.ts';
import { JsonPaths } from '../../../request/body/json-paths.ts';
import { Decompressor } from '../decompressor.ts';
import { REASONING_PATHS, ReasoningSigns } from './hidden-reasoning.ts';
import { ReportedUsage, USAGE_PATHS } from './reported-usage.ts';
import type { Statement } from './reported-work.ts';
import { ReportedWork, WATCHED_WORK_PATHS, WORK_PATHS } from './reported-work.ts';
import {
  AUDIO_EVENTS,
  LAST_EVENTS,
  MODEL_FIELDS,
  OPENING_USAGE,
  SERVICE_TIER_FIELDS,
  TEXT_FIELDS,
  TOTAL_FORM,
} from './response-forms.ts';
import type { Tokens } from './tokens.ts';
import { countsIn } from './usage-object.ts';

/** The average for English text. */
const BYTES_PER_TOKEN = 4;
/** The types of bodies that have no JSON, and are not worth searching. */
const BINARY_TYPE = /^(?:audio\/|image\/|video\/|application\/vnd\.amazon\.eventstream)/i;
const STREAM_TYPE = /^(?:text\/event-stream|application\/x-ndjson)/i;

const READ_PATHS = [
  ...USAGE_PATHS,
  ...WORK_PATHS,
  ...REASONING_PATHS,
  ...TEXT_FIELDS,
  ...MODEL_FIELDS,
  ...SERVICE_TIER_FIELDS,
  ...LAST_EVENTS.map(([path]) => path),
  'choices',
  'error',
  'type',
];
const PATHS = new JsonPaths(READ_PATHS, WATCHED_WORK_PATHS);

/** What a response has reported so far. */
export interface UsageReport {
  readonly tokens: Tokens;
  /** The model that has answered, if the response names it. */
  readonly model: string | undefined;
  /** Whether the tokens are those of the whole response. */
  readonly isFinal: boolean;
}

/** Reads the usage of one response, and measures the text that the model has generated. */
export class LlmResponse {
  /** The bytes of text, reasoning and tool arguments so far, without the JSON around them. */
  generatedBytes = 0;
  /** The number of events that had generated text. */
  textEvents = 0;
  /** The model that answers. Streams name it long before they report any usage. */
  model: string | undefined = undefined;
  /** The service tier that the response has named last. */
  serviceTier: string | undefined = undefined;
  /** Whether the text arrives while the model generates it. */
  readonly isStream: boolean;
  /** Whether the server has reported an error in the body. */
  hasFailed = false;
  readonly reasoning = new ReasoningSigns();
  readonly #json = new JsonFields(PATHS, () => this.#readObject());
  readonly #usage = new ReportedUsage();
  readonly #work = new ReportedWork(this.#json);
  /** It is undefined if the body is not searched. */
  readonly #decompressor: Decompressor | undefined;
  /**
   * What the reported numbers are worth. They are `partial` if more must follow, `running` if they
   * are final in case the body ends properly, and `final` once that is certain.
   */
  #state: 'partial' | 'running' | 'final' = 'running';

  /** Begins to read a response. Its `header` has alternating names and values. */
  constructor(header: readonly string[], errors: ErrorLog) {
    this.#usage.readHeader(header);
    if (this.#usage.tokens() !== undefined) this.#state = 'final';

    const type = fieldValue(header, 'content-type') ?? '';
    this.isStream = STREAM_TYPE.test(type);
    if (!BINARY_TYPE.test(type))
      this.#decompressor = new Decompressor(header, (chunk) => this.#json.write(chunk), errors);
  }

  /** The usage so far. It is undefined if the response has not reported any in a known form. */
  get report(): UsageReport | undefined {
    const tokens = this.#usage.tokens();
    if (tokens === undefined) return undefined;
    // A total beside unknown counts does not say how much of it is output, or was cached.
    if (this.#usage.form() === TOTAL_FORM && this.usageCounts.length > 1) return undefined;

    // Some servers let the client choose the fields of the response, and so omit a count.
    const omitsOutput = this.generatedBytes > 0 && !this.#usage.coversOutput();
    return { tokens, model: this.model, isFinal: this.#state === 'final' && !omitsOutput };
  }

  /** All counts in the last usage, with their paths. The usage may have an unknown form. */
  get usageCounts(): [path: string, count: number][] {
    return countsIn(this.#work.usage);
  }

  /** Whether the response has counted its output so far, as Gemini does in every event. */
  get countsOutput(): boolean {
    return this.#state !== 'partial' && (this.report?.tokens.output ?? 0) > 0;
  }

  /** Returns what the response has said about its bill, if its usage has these `tokens`. */
  statement(tokens: Tokens): Statement {
    return this.#work.statement(tokens, this.#usage.form());
  }

  /** An estimate of the tokens in the generated text so far. Each event has at least one. */
  get estimatedOutput(): number {
    return Math.max(this.textEvents, Math.ceil(this.generatedBytes / BYTES_PER_TOKEN));
  }

  /** Reads the next part of the body. */
  write(chunk: Buffer): void {
    this.#decompressor?.write(chunk);
  }

  /**
   * Calls `done` when everything has been read: at once, unless the response is compressed.
   *
   * @param isComplete false if the response was cut short
   */
  end(done: () => void, isComplete = true): void {
    if (this.#decompressor === undefined) {
      done();
      return;
    }
    this.#decompressor.end((isDecoded) => {
      const isRead = isComplete && isDecoded && this.#json.state === 'start';
      if (isRead && this.#state === 'running') this.#state = 'final';
      done();
    });
  }

  /** Reads the body, or one of its events. */
  #readObject(): void {
    const json = this.#json;
    this.#measureText();
    this.model = this.#nameAt(MODEL_FIELDS) ?? this.model;
    this.serviceTier = this.#nameAt(SERVICE_TIER_FIELDS) ?? this.serviceTier;

    this.#work.readObject(json);
    this.reasoning.readObject(json);
    const isError = this.#isError();
    this.hasFailed ||= isError;

    const hasUsage = this.#usage.readObject(json);
    if (this.#state === 'final') return;

    if (hasUsage) this.#state = json.field(OPENING_USAGE).names > 0 ? 'partial' : 'running';
    else if (isError) this.#state = 'partial';
    if (this.#state === 'running' && this.#isLastEvent(hasUsage)) this.#state = 'final';
  }

  /** Returns the last text at one of the paths that is not empty. */
  #nameAt(paths: readonly string[]): string | undefined {
    let name: string | undefined;
    for (const { value } of this.#json.fieldsAt(paths)) {
      if (typeof value === 'string' && value !== '') name = value;
    }
    return name;
  }

  #measureText(): void {
    const type = this.#json.field('type').value;
    if (typeof type === 'string' && AUDIO_EVENTS.includes(type)) return;

    let bytes = 0;
    for (const { textBytes } of this.#json.fieldsAt(TEXT_FIELDS)) bytes += textBytes;
    this.generatedBytes += bytes;
    if (bytes > 0) this.textEvents++;
  }

  #isError(): boolean {
    const { values, value } = this.#json.field('error');
    return (values > 0 && value !== null) || this.#json.field('type').value === 'error';
  }

  #isLastEvent(hasUsage: boolean): boolean {
    if (!hasUsage) return false;

    // Chat completions end with an event that has the usage and an empty list of choices.
    const choices = this.#json.field('choices');
    if (choices.arrays > 0 && choices.values === 0) return true;

    return LAST_EVENTS.some(([path, values]) =>
      values.some((value) => value === this.#json.field(path).value),
    );
  }
}
