/**
 * Recognizes calls that may have generated more than their response shows. Models bill their
 * reasoning as output, but many send none of it, or only a summary. If such a call does not report
 * its usage, the size of its text says little about its cost.
 */
import type { JsonFields } from '../../../request/body/json-fields.ts';

/** The fields with which streams announce a part of the answer, and the types of reasoning. */
const PART_TYPES = ['item.type', 'content_block.type', 'step.type'];
const REASONING_TYPE = /^(?:reasoning|thinking|redacted_thinking|thought|compaction)$/;
/** The fields in which servers for open models send the whole reasoning. */
const SHOWN_REASONING = [
  'choices.delta.reasoning_content',
  'choices.delta.reasoning',
  'message.thinking',
  'thinking',
];
/** The fields of APIs that do not announce reasoning: chat completions, and `generateContent`. */
const SILENT_APIS = ['choices', 'candidates'];

/** The fields that {@link ReasoningSigns} reads of a body. */
export const REASONING_PATHS = [...PART_TYPES, ...SHOWN_REASONING, ...SILENT_APIS];

/** The models that reason unless a request turns it off, and send at most a summary. */
const HIDING_MODEL =
  /\bo\d\b|gpt-[5-9](?!.*chat)|gemini-(?:2\.5|[3-9])|grok-[3-9](?!.*non-)|claude-[a-z]+-[5-9]/i;
/** The other models that reason. They show it only in a stream. */
const REASONING_MODEL = /think|reason|-r1\b|gpt-oss/i;
/** Bounds the time of a search in a name that a client has chosen. */
const MAX_NAME_LENGTH = 256;

/** The fields with which a request asks for reasoning, unless their value turns it off. */
export const REASONING_OPTIONS = ['reasoning_effort', 'reasoning.effort', 'thinking.type', 'think'];
const TURNED_OFF: readonly unknown[] = [undefined, null, false, 'none', 'disabled'];

/** What is known about the reasoning of a call apart from its response body. */
export interface Reasoner {
  /** The model that the response names, or else the request. */
  readonly model: string | undefined;
  readonly asksForReasoning: boolean;
}

/** Whether a request turns reasoning on. `json` must want the {@link REASONING_OPTIONS}. */
export function asksForReasoning(json: JsonFields | undefined): boolean {
  const options = json?.fieldsAt(REASONING_OPTIONS) ?? [];
  return options.some(({ value }) => !TURNED_OFF.includes(value));
}

/** Collects the signs of reasoning in one response. */
export class ReasoningSigns {
  #isAnnounced = false;
  #isShown = false;
  #isSilentApi = false;

  /** Reads the body or one of its events. */
  readObject(json: JsonFields): void {
    this.#isAnnounced ||= json
      .fieldsAt(PART_TYPES)
      .some(({ value }) => typeof value === 'string' && REASONING_TYPE.test(value));
    this.#isShown ||= json.fieldsAt(SHOWN_REASONING).some(({ textBytes }) => textBytes > 0);
    this.#isSilentApi ||= json.fieldsAt(SILENT_APIS).length > 0;
  }

  /** Whether the text that a model has sent may lack its reasoning. */
  mayBeHiddenBy(call: Reasoner): boolean {
    if (this.#isAnnounced) return true;
    if (!this.#isSilentApi) return false;
    return this.#isShown ? matches(HIDING_MODEL, call.model) : mayReason(call);
  }
}

/** Whether a call asks for reasoning, or the name of its model shows that it reasons. */
export function mayReason({ model, asksForReasoning }: Reasoner): boolean {
  return asksForReasoning || matches(HIDING_MODEL, model) || matches(REASONING_MODEL, model);
}

function matches(pattern: RegExp, model = ''): boolean {
  return pattern.test(model.slice(0, MAX_NAME_LENGTH));
}
