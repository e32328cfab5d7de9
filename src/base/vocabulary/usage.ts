/** What a request has used, for invoices and the access log. */
import { detached } from '../text/detached.ts';

/** What a key has used. All numbers are whole and not negative. */
export interface UsageCounts {
  /** The units that were reported, or are known in another way. */
  readonly units: number;
  /** The units that were charged in addition, by an estimate. */
  readonly estimatedUnits: number;
  /** The number of requests that have estimated units. */
  readonly estimatedRequests: number;
}

/** The usage of a key with one model, or with {@link NO_MODEL}. */
export interface KeyUsage extends UsageCounts {
  /** The ID of the key. It contains no spaces. */
  readonly key: string;
  readonly model: string;
  /** The ID of the registered customer who has sent the requests, if they have `terms`. */
  readonly customer?: string | undefined;
  /** Only the requests of registered customers under a monthly limit have terms. */
  readonly terms?: UsageTerms | undefined;
}

/** What all requests under one plan of a monthly limit have in common on one day. */
export interface UsageTerms {
  readonly limit: string;
  /** The date in the limit's time zone, such as `2026-10-31`. */
  readonly day: string;
  /** The name of the plan, or `(default)` or `(override)`. */
  readonly plan: string;
  /** The units of a month, if the plan enforces a monthly rate. */
  readonly quota: number | undefined;
}

/** The name under which all usage without a listed model is shown. */
export const NO_MODEL = '';

/** The longest names in real use are the ARNs of Bedrock, with about 120 characters. */
const MAX_MODEL_LENGTH = 200;

/** Turns any text that a client has sent as its model into a name that can be stored and shown. */
export function modelName(text: string): string {
  const start = text.slice(0, MAX_MODEL_LENGTH).toWellFormed();
  return detached(start.replace(/\p{Control}/gu, '\ufffd'));
}
