/** The form in the dialog of a client that gives it another rate, by an override of its key. */
import { callApi } from './api.js';
import { byId, setDefault, setText } from './dom.js';
import { ratesText, untilText } from './format.js';
import { expiryAfter } from './server-clock.js';

/** @typedef {import('../../../../admin/schemas.ts').LimitSummary} Limit */
/** @typedef {import('../../../../customers/records/record.ts').OverrideRecord} Override */
/** @typedef {import('../../../../accounts/search/search-schema.ts').ClientQuota} Quota */
/** @typedef {import('./changes.js').Outcome} Outcome */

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
  #fileHasOverrides = false;

  /**
   * @param {(send: (name: string) => Promise<Outcome>) => void} apply runs a change of the client
   *   with this name
   * @param {(until?: string) => Promise<Quota>} read asks the instance about the key, and about an
   *   override that ends at this time
   */
  constructor(apply, read) {
    this.#form.addEventListener('submit', (event) => {
      event.preventDefault();
      apply(async (name) => {
        const override = this.#override();
        const fileHasOverrides = this.#fileHasOverrides;
        const { refusal, origin, overridePath, override: earlier } = await read(override.expires);
        if (refusal !== undefined) {
          const hint = origin === 'record' ? ' To replace it, remove it first.' : '';
          return { error: `Nothing was changed, because ${refusal}.${hint}` };
        }

        // Only requests reveal whether the file has an override for the API key behind a hash. An
        // earlier record may have replaced that override on purpose.
        const replacesFile = earlier !== undefined && !earlier.unlessInFile;
        const body = {
          ...override,
          ...(fileHasOverrides && !replacesFile && { unlessInFile: true }),
        };
        const { warning } = /** @type {Outcome} */ (await callApi(overridePath, body, 'PUT'));
        return { result: `Saved the override of ${name}.`, warning };
      });
    });
    this.#remove.addEventListener('click', () => {
      apply(async (name) => {
        const path = this.#path;
        const { warning } = /** @type {Outcome} */ (await callApi(path, undefined, 'DELETE'));
        // The user may have opened another key in the meantime.
        if (path === this.#path) {
          this.#form.reset();
          this.#rate.focus();
        }
        return { result: `Removed the override of ${name}.`, warning };
      });
    });
  }

  /**
   * Empties the form for another key.
   * @param {Limit} limit
   */
  open({ max, rates, mode, overrideCount }) {
    this.#fileHasOverrides = overrideCount > 0;
    this.#isConcurrency = max !== undefined;

    this.#path = '';
    this.#rate.defaultValue = '';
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
  show({ counters, origin, override, overridePath }) {
    this.#path = overridePath;
    this.#remove.hidden = override === undefined;
    const isUncertain = override?.unlessInFile && origin === 'unknown';
    const exception = isUncertain ? ', unless the configuration file has an override for it' : '';
    setText(this.#state, override === undefined ? '' : overrideText(override) + exception);

    const current = counters.flatMap(
      ({ policy, limit }) => (this.#isConcurrency ? limit : policy?.split(' ')[0]) ?? [],
    );
    setDefault(this.#rate, current.join(', '));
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
    ratesText([rate ?? []].flat(), burst).trim(),
    max && `${max} in flight`,
    unlimited && 'unlimited',
    deny && 'denied',
    expires ? untilText(expires) : 'never expires',
  ];
  return `Override: ${settings.filter(Boolean).join(', ')}`;
}
