/**
 * Collects everything besides the plain token counts that changes the bill of a call: the work of
 * other models, tools that the provider runs, surcharges, and the provider's own bill.
 *
 * Only what the extractors of the price catalog cannot find is read here. The parts of a response
 * are kept as JSON and parsed at its end, because some streams repeat their usage in every event.
 */
import type { JsonFields } from '../../../request/body/json-fields.ts';
import { workOfIterations } from './iterations.ts';
import { surchargeOf } from './price-options.ts';
import type { ReportedBill } from './reported-bill.ts';
import { billIn } from './reported-bill.ts';
import { tokensIn } from './reported-usage.ts';
import type { UsageForm } from './response-forms.ts';
import { IMAGES_EXTRACTOR, isEchoed, MESSAGES_FORM, USAGE_FORMS } from './response-forms.ts';
import type { Extras, Tokens, Work } from './tokens.ts';
import { NO_TOKENS } from './tokens.ts';
import { arrayAt, countAt, countsIn, isObject, parsed, stringAt, valueAt } from './usage-object.ts';

/** OpenAI's Responses API has its fields at the top of a body, and in `response` of an event. */
const inResponse = (path: string): string[] => [path, `response.${path}`];

/** The paths of the usage. llama.cpp's `timings` have nothing but counts. */
const USAGES = [...new Set(USAGE_FORMS.flatMap(({ parents = [] }) => parents))].filter(
  (path) => path !== 'timings',
);
const TOOL_USAGES = inResponse('tool_usage');
const OUTPUT_TYPES = inResponse('output.type');
/** The tools of the request, as the response repeats them. */
const TOOLS = inResponse('tools');
const REFUSALS = ['content.trigger.category', 'content_block.trigger.category'];
const SEARCH_QUERIES = 'candidates.groundingMetadata.webSearchQueries';

/** The fields that {@link ReportedWork} reads of a body. */
export const WORK_PATHS = [SEARCH_QUERIES];
/** The fields whose values {@link ReportedWork} watches. */
export const WATCHED_WORK_PATHS = [
  ...USAGES,
  ...TOOL_USAGES,
  ...OUTPUT_TYPES,
  ...TOOLS,
  ...REFUSALS,
];

/** The fields of a usage with extras, by their unit in the price catalog. */
const EXTRA_FIELDS = Object.entries({
  web_searches: [
    'server_tool_use.web_search_requests',
    'server_tool_use_details.web_search_requests',
  ],
  input_audio_tokens: ['input_tokens_details.audio_tokens'],
  output_audio_tokens: ['output_tokens_details.audio_tokens'],
  output_image_tokens: ['completion_tokens_details.image_tokens'],
});

/** The lists of Gemini's Interactions API, with the unit of their tokens in the price catalog. */
const MODALITY_LISTS = Object.entries({
  input_tokens_by_modality: 'input_*_tokens',
  tool_use_tokens_by_modality: 'input_*_tokens',
  cached_tokens_by_modality: 'cache_*_read_tokens',
  output_tokens_by_modality: 'output_*_tokens',
});
const MODALITIES = ['audio', 'image', 'video'];

/** The members of a usage that count tools. Anthropic's `web_fetch` costs only its tokens. */
const TOOL_COUNT = /^(?:server_?(?:side_)?tool_?us|num_(?:sources|server_side_tools|search))/i;
const KNOWN_TOOL_COUNT = /\.(?:web_(?:search|fetch)_requests|tool_calls_requested)$/;
/** The unit of all tools that have no price. */
const OTHER_TOOLS = 'other_tools';

/** The types of OpenAI's output items that have a price. Responses do not count all of them. */
const PAID_ITEM = /^"(web_search|file_search|code_interpreter|image_generation)_call"$/;
/** The default model of OpenAI's image tool, and the tokens of a square image of high quality. */
const ASSUMED_IMAGE = { model: 'gpt-image-1', tokens: 4_160 };

/** Bounds the memory and the searches for prices. A request needs only one image tool. */
const MAX_IMAGE_MODELS = 8;
/** Bounds the memory for one response. Anthropic tries only a few fallbacks. */
const MAX_REFUSALS = 100;

/** What a response says about its bill. */
export interface Statement {
  readonly work: readonly Work[];
  /** The factor by which the list prices of tokens are probably too low, or 1. */
  readonly surcharge: number;
  readonly bill: ReportedBill | undefined;
  /** Whether the usage was too long to read, so that work may be missing. */
  readonly isIncomplete: boolean;
}

/** Watches one response for what changes its bill. */
export class ReportedWork {
  /** The first and the last usage with any count, as JSON. Some streams end with zeros. */
  #firstUsage: string | undefined = undefined;
  #lastUsage: string | undefined = undefined;
  #toolUsage: string | undefined = undefined;
  /** The usages of the current object, by their path. Only its end shows who has written them. */
  readonly #newUsages = new Map<string, string | undefined>();
  /** The model of each image tool. It is undefined for a tool without a known model. */
  readonly #imageModels = new Set<string | undefined>();
  #isIncomplete = false;
  #searchQueries = 0;
  readonly #refusals: unknown[] = [];
  /** The number of paid output items of each type. Only the last event of a stream lists them. */
  readonly #items = new Map<string, number>();

  /** Begins to watch `json`, which must have {@link WORK_PATHS} and {@link WATCHED_WORK_PATHS}. */
  constructor(json: JsonFields) {
    json.watch((path, value) => this.#readValue(path, value));
  }

  #readValue(path: string, json: string | undefined): void {
    if (USAGES.includes(path)) this.#newUsages.set(path, json);
    else if (TOOLS.includes(path)) this.#keepImageModel(json);
    else if (OUTPUT_TYPES.includes(path)) this.#countItem(json);
    else if (REFUSALS.includes(path)) this.#keepRefusal(json);
    else this.#toolUsage = json;
  }

  /** Reads the body or one of its events. */
  readObject(json: JsonFields): void {
    this.#searchQueries = Math.max(this.#searchQueries, json.field(SEARCH_QUERIES).values);
    if (this.#newUsages.size === 0) return;

    for (const [path, usage] of this.#newUsages) {
      if (!isEchoed(json, path)) this.#keepUsage(path, usage);
    }
    this.#newUsages.clear();
  }

  /** The last usage that has any count, in whichever form. */
  get usage(): unknown {
    return parsed(this.#lastUsage);
  }

  /** Returns the statement for a response whose usage has this form, and these `tokens`. */
  statement(tokens: Tokens, form: UsageForm | undefined): Statement {
    const { usage } = this;
    const opening = this.#firstUsage === this.#lastUsage ? usage : parsed(this.#firstUsage);
    const tools = parsed(this.#toolUsage);

    const [first = { tokens }, ...others] = workOfIterations(usage, tokens, this.#refusals);
    const extras = this.#extrasOf(usage, tools);
    const source = isObject(usage) && { source: { usage, extractors: form?.extractors ?? [] } };
    const work = [{ ...first, extras, ...source }, ...others, ...this.#workOfTools(tools, extras)];

    const surcharge = surchargeOf(
      (field, value) => (stringAt(usage, field) ?? stringAt(opening, field)) === value,
    );
    return { work, surcharge, bill: billIn(usage), isIncomplete: this.#isIncomplete };
  }

  #keepUsage(path: string, usage: string | undefined): void {
    if (usage === undefined) this.#isIncomplete = true;
    if (!usage?.startsWith('{') || !/":[1-9]/.test(usage)) return;
    // Without streaming, Groq has only statistics about its hardware at this path.
    if (path.startsWith('x_groq') && this.#lastUsage !== undefined) return;

    this.#firstUsage ??= usage;
    this.#lastUsage = usage;
  }

  /** The client has written the tool, so only what the provider would read of it counts. */
  #keepImageModel(json: string | undefined): void {
    // A tool that is too long to read may be an image tool.
    if (json === undefined) this.#imageModels.add(undefined);
    if (!json?.includes('"image_generation"')) return;

    const tool = parsed(json);
    if (stringAt(tool, 'type') !== 'image_generation') return;

    const model = stringAt(tool, 'model');
    const isKept = model?.includes('image') && this.#imageModels.size < MAX_IMAGE_MODELS;
    this.#imageModels.add(isKept ? model : undefined);
  }

  #countItem(type = ''): void {
    const tool = PAID_ITEM.exec(type)?.[1];
    if (tool !== undefined) this.#items.set(tool, this.#itemsOf(tool) + 1);
  }

  #itemsOf(tool: string): number {
    return this.#items.get(tool) ?? 0;
  }

  #keepRefusal(category: string | undefined): void {
    if (this.#refusals.length < MAX_REFUSALS) this.#refusals.push(parsed(category));
  }

  /** Returns the extras that the response has counted. */
  #extrasOf(usage: unknown, tools: unknown): Extras {
    const extras: Record<string, number> = {};
    const add = (unit: string, count: number): void => {
      if (count > 0) extras[unit] = (extras[unit] ?? 0) + count;
    };

    for (const [unit, paths] of EXTRA_FIELDS) {
      add(unit, Math.max(...paths.map((path) => countAt(usage, path))));
    }
    for (const [list, unit] of MODALITY_LISTS) {
      for (const entry of arrayAt(usage, list)) {
        const modality = stringAt(entry, 'modality')?.toLowerCase() ?? '';
        if (MODALITIES.includes(modality))
          add(unit.replace('*', modality), countAt(entry, 'tokens'));
      }
    }
    for (const entry of arrayAt(usage, 'grounding_tool_count')) {
      const isSearch = stringAt(entry, 'type') === 'google_search';
      add(isSearch ? 'web_searches' : OTHER_TOOLS, countAt(entry, 'count'));
    }

    // A router can repeat OpenAI's count beside its own.
    const searches = Math.max(this.#searchQueries, countAt(tools, 'web_search.num_requests'));
    add('web_searches', searches - (extras['web_searches'] ?? 0));
    add('storage_searches', this.#itemsOf('file_search'));
    add(OTHER_TOOLS, this.#itemsOf('code_interpreter') + otherToolsIn(usage, tools));
    return extras;
  }

  /** Returns the work of OpenAI's image tool, and the searches that no usage has counted. */
  #workOfTools(tools: unknown, extras: Extras): Work[] {
    const work: Work[] = [];
    const { model } = ASSUMED_IMAGE;
    const candidates = [...this.#imageModels];
    const usage = valueAt(tools, 'image_gen');
    const images = this.#itemsOf('image_generation');
    if (isObject(usage) && countsIn(usage).length > 0) {
      const source = { usage, extractors: [IMAGES_EXTRACTOR] };
      const tokens = tokensIn(usage, MESSAGES_FORM);
      work.push({ model, candidates, tokens, source });
    } else if (images > 0) {
      const tokens = { ...NO_TOKENS, output: images * ASSUMED_IMAGE.tokens };
      work.push({ model, candidates, tokens, isAssumed: true });
    }

    // An item can also stand for opening a page, which is free.
    const searches = this.#itemsOf('web_search');
    const areCounted = 'web_searches' in extras || valueAt(tools, 'web_search') !== undefined;
    if (searches > 0 && !areCounted) {
      work.push({ tokens: NO_TOKENS, extras: { web_searches: searches }, isAssumed: true });
    }
    return work;
  }
}

/** Returns the number of unknown tools that a response has counted. */
function otherToolsIn(usage: unknown, tools: unknown): number {
  const inUsage = countsIn(usage, TOOL_COUNT).filter(([path]) => !KNOWN_TOOL_COUNT.test(path));
  const inTools = countsIn(tools).filter(([path]) => !/^(?:image_gen|web_search)\./.test(path));
  return inUsage.length + inTools.length;
}
