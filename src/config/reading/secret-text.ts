/**
 * Decides what an error must not quote. A typo can move a secret to a place that errors usually
 * quote: without its space, `{ password:hunter2 }` is one unknown key. The errors of a reload reach
 * the log, and the `read` tokens of other instances.
 */
import { isNode } from 'yaml';
import type { MapSetting, SectionSetting, Setting } from '../schema/setting.ts';
import { isSecretType } from '../values/value-types.ts';

/** A reference as errors show it, which is without its default. */
const SHOWN_REFERENCE = /(\$\{\w+(?::-…)?\})/;

/** These characters show that YAML has not separated a key from its value. */
const SEPARATOR = /[:="']/;

/** Matches a word of at least 12 characters with a digit, which is rarely a mistyped setting. */
const LIKE_AN_API_KEY = /^(?=.*\d)[\w+/.-]{12,}$/;

/** Returns whether a setting is a secret value, or a list of secret values. */
export function isSecretValue(setting: Setting): boolean {
  if (setting.kind === 'list') return isSecretValue(setting.entry);
  return setting.kind === 'value' && (setting.secret === true || isSecretType(setting.type));
}

/**
 * Returns whether a key in `parent` may contain a secret: the parent holds secrets, and the key
 * is not a plausible name. Either YAML has not separated it from its value, or the file has an API
 * key in place of a setting: `sk_live_4eC39H: 500/1m`.
 *
 * @param value a node, or null if no colon follows the key
 */
export function mayContainSecret(
  key: string,
  value: unknown,
  parent: SectionSetting | MapSetting,
): boolean {
  const isApiKey = parent.kind === 'section' && LIKE_AN_API_KEY.test(key);
  if (isNode(value) && !SEPARATOR.test(key) && !isApiKey) return false;

  const children = parent.kind === 'map' ? [parent.entry] : Object.values(parent.settings);
  return parent.secret === true || children.some(isSecretValue);
}

/** Keeps only the references to variables: `redis://:hunter2@${HOST}` becomes `…${HOST}`. */
export function withoutLiteralText(shown: string): string {
  const parts = shown.split(SHOWN_REFERENCE).filter((part) => part !== '');
  return parts.map((part) => (SHOWN_REFERENCE.test(part) ? part : '…')).join('');
}
