/** Anthropic's options that change the price of tokens: surcharges, and fallback models. */
import type { RequestFields } from '../../../request/limited-request.ts';
import { arrayAt, countAt, parsed, stringAt, valueAt } from './usage-object.ts';

/**
 * Requests and usages have these fields alike. The price catalog has the prices of fast mode for
 * only some models, and none for regions, so the surcharges are only estimates.
 */
const SURCHARGES = [
  { field: 'speed', value: 'fast', factor: 2 },
  { field: 'inference_geo', value: 'us', factor: 1.1 },
];
const FALLBACKS = 'fallbacks';
/** These bound the work for one request. Anthropic tries only a few fallbacks. */
const MAX_FALLBACKS = 8;
const MAX_FALLBACKS_BYTES = 262_144;

/** The fields of a request that this file reads. */
export const PRICE_OPTIONS = [...SURCHARGES.map(({ field }) => field), FALLBACKS];

/** A model that a request names for the case that the requested model declines. */
export interface FallbackModel {
  readonly model: string;
  readonly surcharge: number;
  /** The most tokens of its output. It is 0 if the maximum of the request applies. */
  readonly output: number;
}

/** Returns the factor on the list prices of tokens, which is 1 if no field has a surcharge. */
export function surchargeOf(hasValue: (field: string, value: string) => boolean): number {
  let surcharge = 1;
  for (const { field, value, factor } of SURCHARGES) {
    if (hasValue(field, value)) surcharge *= factor;
  }
  return surcharge;
}

/** Returns the surcharge that a request asks for. */
export function requestedSurchargeOf(body: RequestFields | undefined): number {
  return surchargeOf((field, value) => mayHaveValue(body, field, value));
}

/** Returns the fallbacks that a request names. With `fallbacks: default`, they are unknown. */
export function fallbackModelsOf(body: RequestFields | undefined): FallbackModel[] {
  const span = body?.json?.spanOf(FALLBACKS);
  if (body === undefined || span === undefined) return [];
  if (span.end - span.start > MAX_FALLBACKS_BYTES) return [];

  const member = parsed(`{${body.content.toString('utf8', span.start, span.end)}}`);
  const entries = arrayAt(member, FALLBACKS).slice(0, MAX_FALLBACKS);
  return entries.flatMap((entry) => {
    const model = stringAt(entry, 'model');
    if (model === undefined) return [];

    // An entry inherits the options that it leaves out.
    const surcharge = surchargeOf((field, value) => {
      const own = valueAt(entry, field);
      return own === undefined ? mayHaveValue(body, field, value) : own === value;
    });
    return { model, surcharge, output: countAt(entry, 'max_tokens') };
  });
}

/** Of a repeated field, only the first value is known. */
function mayHaveValue(body: RequestFields | undefined, field: string, value: string): boolean {
  const found = body?.json?.field(field);
  return found !== undefined && (found.names > 1 || found.value === value);
}
