/** The form in the dialog of a client that gives it another rate, by an override of its key. */
import { callApi } from './api.js';
import { byId, expiryAfter, setText } from './dom.js';
import { untilText } from './format.js';

/** @typedef {import('../../../../admin/schemas.ts').LimitSummary} Limit */
/** @typedef {import('../../../../customers/records/record.ts').OverrideRecord} Override */
/** @typedef {import('../../../../admin/search/search-schema.ts').ClientQuota} Quota */

/** Separates rates. A comma without a space can be part of a number. */
const BETWEEN_RATES = /,\s+|(?<!\s)\s+and\s+/;

/** Sets and removes the override of the key that the dialog shows. */
export class OwnRate {
  #form = /** @type {HTMLFormElement} */ (byId('rate-form'));
  #rate = /** @type {HTMLInputElement} */ (byId('c-rate'));
  #hours = /** @type {HTMLSelectElement} */ (byId('c-rate-hours'));
  #state = byId('rate-state');
  #remove = byId('rate-remove');
  /** The path of the override in the admin API. */
  #path = '';
  #isConcurrency = false;

  /**
   * @param {(change: () => Promise<unknown>) => void} apply runs a change, and shows its result
   * @param {(until?: string) => Promise<Quota>} read asks the instance about the key, and about an
   *   override that ends at this time
   */
  constructor(apply, read) {
    this.#form.addEventListener('submit', (event) => {
      event.preventDefault();
      apply(async () => {
        const override = this.#override();
        const { refusal, origin, overridePath } = await read(override.expires);
        if (refusal === undefined) return callApi(overridePath, override, 'PUT');

        const hint = origin === 'record' ? ' To replace it, remove it first.' : '';
        throw new Error(`Nothing was changed, because ${refusal}.${hint}`);
      });
    });
    this.#remove.addEventListener('click', () => {
      apply(async () => {
        await callApi(this.#path, undefined, 'DELETE');
        this.#rate.value = '';
        this.#rate.focus();
      });
    });
  }

  /**
   * Empties the form for another key.
   * @param {Limit} limit
   */
  open({ max, rates, mode }) {
    this.#isConcurrency = max !== undefined;

    this.#form.reset();
    this.#rate.placeholder = this.#isConcurrency ? String(max) : rates.join(', ');
    setText(byId('rate-label'), this.#isConcurrency ? 'Requests in flight' : 'Rate');
    setText(byId('rate-set'), this.#isConcurrency ? 'Set maximum' : 'Set rate');
    setText(this.#state, '');
    this.#remove.hidden = true;
    byId('rate-shadow').hidden = mode !== 'shadow';
  }

  /**
   * Shows the override, and offers the numbers that apply now unless the user has typed others.
   * @param {Quota} quota
   */
  show({ counters, override, overridePath }) {
    this.#path = overridePath;
    this.#remove.hidden = override === undefined;
    setText(this.#state, override === undefined ? '' : overrideText(override));

    const current = counters.flatMap(
      ({ policy, limit }) => (this.#isConcurrency ? limit : policy?.split(' ')[0]) ?? [],
    );
    if (this.#rate.value === '') this.#rate.value = current.join(', ');
  }

  /** @throws Error if a maximum is no positive whole number */
  #override() {
    const text = this.#rate.value.trim();
    const expires = expiryAfter(this.#hours.value);
    if (!this.#isConcurrency) return { rate: text.split(BETWEEN_RATES), expires };

    if (!/^[1-9]\d*$/.test(text)) throw new Error(`“${text}” is not a positive whole number`);
    return { max: Number(text), expires };
  }
}

/** @param {Override} override */
function overrideText({ rate, burst, max, unlimited, deny, expires }) {
  const settings = [
    rate && [rate].flat().join(' and '),
    burst && `burst ${burst}`,
    max && `${max} in flight`,
    unlimited && 'unlimited',
    deny && 'denied',
    expires ? untilText(expires) : 'never expires',
  ];
  return `Override: ${settings.filter(Boolean).join(', ')}`;
}
