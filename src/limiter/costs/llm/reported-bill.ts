/**
 * The bills in dollars that OpenRouter, Perplexity and xAI report in their usage, and the calls
 * that each of these providers can have answered. Elsewhere, a `cost` has an unknown unit.
 */
import { stringAt, valueAt } from './usage-object.ts';

/** The names of the models that each provider serves. Perplexity also routes to `maker/model`. */
const MODELS = {
  openrouter: /\//,
  perplexity: /sonar|^pplx-|\//i,
  'x-ai': /grok/i,
};
/** xAI reports its bill in ticks. */
const TICKS_PER_DOLLAR = 1e10;

/** What a response reports as the cost of the whole call. */
export interface ReportedBill {
  /** The provider whose form the bill has, as the setting `provider` names it. */
  readonly provider: keyof typeof MODELS;
  readonly dollars: number;
}

/** Returns the bill in a usage, or `undefined` if it has none that covers the whole call. */
export function billIn(usage: unknown): ReportedBill | undefined {
  const isOwnKey = valueAt(usage, 'is_byok');
  if (isOwnKey === false) return billFrom('openrouter', amountIn(usage, 'cost'));
  if (isOwnKey === true) {
    // With the user's own key for the model's provider, `cost` is only OpenRouter's fee.
    const upstream = amountIn(usage, 'cost_details.upstream_inference_cost') ?? 0;
    const fee = amountIn(usage, 'cost') ?? 0;
    return upstream > 0 ? billFrom('openrouter', upstream + fee) : undefined;
  }

  const ticks = amountIn(usage, 'cost_in_usd_ticks');
  if (ticks !== undefined) return billFrom('x-ai', ticks / TICKS_PER_DOLLAR);

  const isInDollars = (stringAt(usage, 'cost.currency') ?? 'USD') === 'USD';
  return isInDollars ? billFrom('perplexity', amountIn(usage, 'cost.total_cost')) : undefined;
}

/**
 * Whether the provider of a bill can have answered a call.
 *
 * @param configured the setting `provider`. Without it, the names of the model decide.
 * @param models the names of the model in the request and in the response
 */
export function isFromProvider(
  { provider }: ReportedBill,
  configured: string | undefined,
  models: readonly string[],
): boolean {
  if (configured !== undefined) return configured === provider;
  return models.some((model) => MODELS[provider].test(model));
}

/** Whether a bill is for one of the models that OpenRouter serves without charge. */
export function isForFreeModel({ provider }: ReportedBill, models: readonly string[]): boolean {
  return provider === 'openrouter' && models.some((model) => model.endsWith(':free'));
}

function billFrom(
  provider: ReportedBill['provider'],
  dollars: number | undefined,
): ReportedBill | undefined {
  return dollars === undefined ? undefined : { provider, dollars };
}

function amountIn(usage: unknown, path: string): number | undefined {
  const value = valueAt(usage, path);
  const isAmount = typeof value === 'number' && value >= 0 && value <= Number.MAX_SAFE_INTEGER;
  return isAmount ? value : undefined;
}
