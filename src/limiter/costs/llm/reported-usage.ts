/** Collects the numbers of tokens that a response reports, in whichever form it has them. */
import { fieldValue } from '../../../base/network/flat-fields.ts';
import type { JsonFields } from '../../../request/body/json-fields.ts';
import { amountAt } from '../response-fields.ts';
import type { UsageForm } from './response-forms.ts';
import { isEchoed, USAGE_FORMS } from './response-forms.ts';
import type { Tokens } from './tokens.ts';
import { countAt } from './usage-object.ts';

/** Bounds the memory for one response. Further results are counted as one. */
const MAX_RESULTS = 10_000;

/** The number in each field of a form, by the field's name. */
type Counts = Map<string, number>;

/** The first form that applies to a response, with the sums of all its results. */
interface Report {
  readonly form: UsageForm;
  readonly counts: Counts;
  readonly tokens: Tokens;
}

const HEADER_FIELDS = USAGE_FORMS.filter(({ isInHeader }) => isInHeader).flatMap((form) =>
  namesOf(form).map((name) => ({ form, name })),
);

/** A count of a form, in one of the form's parents or at the top of the body. */
interface CountField {
  readonly form: UsageForm;
  readonly parent: string | undefined;
  readonly name: string;
  readonly path: string;
}

const BODY_FORMS = USAGE_FORMS.filter(({ isInHeader }) => !isInHeader);
const COUNT_FIELDS = BODY_FORMS.flatMap((form) =>
  (form.parents ?? [undefined]).flatMap((parent) =>
    namesOf(form).map((name): CountField => {
      return { form, parent, name, path: parent === undefined ? name : `${parent}.${name}` };
    }),
  ),
);
const COUNT_PATHS = COUNT_FIELDS.map(({ path }) => path);

/** The fields that {@link ReportedUsage} reads of a body. */
export const USAGE_PATHS = [
  ...COUNT_PATHS,
  ...BODY_FORMS.flatMap((form) => [
    ...(form.parents ?? []),
    ...(form.resultNumber === undefined ? [] : [form.resultNumber]),
    ...(form.inputCorrection === undefined ? [] : ['type']),
  ]),
];

/**
 * The usage of one response. Events report running totals, and some repeat earlier fields as zeros,
 * so the largest value of each field counts. The only exception is {@link correctInput}. A response
 * with several forms is counted by the first.
 */
export class ReportedUsage {
  /** The counts of each form, by the number of the result. Most responses have only result 0. */
  readonly #results = new Map<UsageForm, Map<number, Counts>>();
  /** The result of `#firstReport`, unless a count has been added since. */
  #report: Report | undefined = undefined;

  /** Reads the header of the response, which has alternating names and values. */
  readHeader(header: readonly string[]): void {
    for (const { form, name } of HEADER_FIELDS) {
      const text = fieldValue(header, name);
      if (text === undefined || !/^\d{1,9}$/.test(text)) continue;
      keepLargest(this.#countsToChange(form, 0), name, Number(text));
    }
  }

  /** Reads the body or one of its events, and returns whether it has any number of tokens. */
  readObject(json: JsonFields): boolean {
    const positions = json.positionsOf(COUNT_PATHS);
    // Most events of a stream have no counts.
    if (positions.length === 0) return false;

    const reported = countsAt(json, positions);
    for (const [form, counts] of reported) this.#merge(form, counts, json);
    return reported.size > 0;
  }

  /** Merges the counts of one event into those of the earlier events. */
  #merge(form: UsageForm, reported: Counts, event: JsonFields): void {
    const { resultNumber, inputCorrection } = form;
    const result = resultNumber === undefined ? 0 : amountAt(event, resultNumber);
    const counts = this.#countsToChange(form, Math.min(result ?? 0, MAX_RESULTS));

    if (inputCorrection !== undefined && event.field('type').value === inputCorrection) {
      correctInput(form, counts, reported);
    }
    for (const [name, count] of reported) keepLargest(counts, name, count);
  }

  /** Returns the counts of a result, which are empty at first. */
  #countsToChange(form: UsageForm, result: number): Counts {
    this.#report = undefined;
    const results = this.#results.get(form) ?? new Map<number, Counts>();
    const counts: Counts = results.get(result) ?? new Map();
    this.#results.set(form, results.set(result, counts));
    return counts;
  }

  /** Returns the tokens so far, or `undefined` if none have been reported. */
  tokens(): Tokens | undefined {
    return this.#firstReport()?.tokens;
  }

  /** Returns the form that has the tokens, or `undefined` if none have been reported. */
  form(): UsageForm | undefined {
    return this.#firstReport()?.form;
  }

  /** Whether a count of the output or a total has been reported, even if it is 0. */
  coversOutput(): boolean {
    const report = this.#firstReport();
    if (report === undefined) return false;

    const { form, counts } = report;
    if (form.total !== undefined && counts.has(form.total)) return true;
    return form.output.some((name) => counts.has(name));
  }

  #firstReport(): Report | undefined {
    if (this.#results.size > 0) this.#report ??= this.#sumUp();
    return this.#report;
  }

  #sumUp(): Report | undefined {
    for (const form of USAGE_FORMS) {
      const results = this.#results.get(form);
      if (results === undefined) continue;

      const counts = sumOf(results.values());
      const signs = form.signs ?? [...form.input, ...form.output];
      if (signs.some((name) => counts.has(name)))
        return { form, counts, tokens: tokensOf(form, counts) };
    }
    return undefined;
  }
}

/** Returns the tokens in a part of a usage, such as the usage of a tool. */
export function tokensIn(usage: unknown, form: UsageForm): Tokens {
  return tokensOf(form, new Map(namesOf(form).map((name) => [name, countAt(usage, name)])));
}

/** Returns the counts that the provider has written in some {@link COUNT_FIELDS}, by their form. */
function countsAt(json: JsonFields, positions: readonly number[]): Map<UsageForm, Counts> {
  const reported = new Map<UsageForm, Counts>();
  for (const position of positions) {
    const { form, parent, name, path } = COUNT_FIELDS[position] as CountField;
    const count = amountAt(json, path);
    if (count === undefined || (parent !== undefined && isEchoed(json, parent))) continue;

    const counts: Counts = reported.get(form) ?? new Map();
    keepLargest(counts, name, count);
    reported.set(form, counts);
  }
  return reported;
}

function keepLargest(counts: Counts, name: string, count: number): void {
  counts.set(name, Math.max(count, counts.get(name) ?? 0));
}

/**
 * Some servers announce the whole input in their first event, such as 9,000 tokens, and later split
 * it into 20 fresh and 8,980 cached tokens. The largest values would count the cached tokens twice,
 * so the later input replaces the earlier input in `counts`.
 *
 * An input of zero is ambiguous: the whole input was cached, or the server fills unchanged fields
 * with zeros. A zero therefore lowers the input only by the cached tokens that the event adds.
 */
function correctInput(form: UsageForm, counts: Counts, reported: Counts): void {
  const newlyCached = Math.max(0, cachedIn(form, reported) - cachedIn(form, counts));
  for (const name of form.input) {
    const earlier = counts.get(name);
    const later = reported.get(name);
    if (earlier === undefined || later === undefined) continue;

    counts.set(name, later > 0 ? later : Math.max(0, earlier - newlyCached));
  }
}

/** Returns the tokens that were read from the cache or written to it. */
function cachedIn(form: UsageForm, counts: Counts): number {
  const { cacheRead, cacheWrite, cacheWriteLong = 0 } = tokensOf(form, counts);
  return cacheRead + cacheWrite + cacheWriteLong;
}

function namesOf(form: UsageForm): string[] {
  const { input, output, total, cacheRead, cacheWrite, cacheWriteLong } = form;
  return [input, output, total, cacheRead, cacheWrite, cacheWriteLong].flatMap((one) => one ?? []);
}

function sumOf(results: Iterable<Counts>): Counts {
  const sum: Counts = new Map();
  for (const counts of results) {
    for (const [name, count] of counts) sum.set(name, count + (sum.get(name) ?? 0));
  }
  return sum;
}

/** Divides the counts of a form into kinds that do not overlap. A missing field counts as 0. */
function tokensOf(form: UsageForm, counts: Counts): Tokens {
  const count = (name: string | undefined): number => counts.get(name ?? '') ?? 0;
  const sum = (names: readonly string[]): number => names.reduce((n, name) => n + count(name), 0);
  const largest = (names: readonly string[] = []): number => Math.max(0, ...names.map(count));

  const cacheRead = largest(form.cacheRead);
  const cacheWriteLong = count(form.cacheWriteLong);
  const cacheWrite = Math.max(0, largest(form.cacheWrite) - cacheWriteLong);
  const cached = cacheRead + cacheWrite + cacheWriteLong;
  let input = Math.max(0, sum(form.input) - (form.inputHasCache ? cached : 0));
  let output = sum(form.output);

  // Some servers count reasoning only in the total, and those that rerank have nothing else.
  const unexplained = Math.max(0, count(form.total) - input - cached - output);
  if (form.input.some((name) => counts.has(name))) output += unexplained;
  else input += unexplained;

  const tokens = { input, cacheRead, cacheWrite, output };
  return cacheWriteLong === 0 ? tokens : { ...tokens, cacheWriteLong };
}
