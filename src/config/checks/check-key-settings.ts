/** Checks the settings that refine the key of a limit: `showKey`, `ipv4Prefix` and `ipv6Prefix`. */
import { readCidr } from '../addresses/cidr.ts';
import type { KeySource } from '../config.ts';
import { formatSource } from '../keys/key-sources.ts';
import type { LimitShape } from '../schema/shapes.ts';
import { hasNameOfCredential, isSentByClient } from '../secrets/secret-names.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter } from './validation-context.ts';

/** Matches names that identify a user or a key, such as `X-Auth-Email`. Others can know that. */
const IDENTIFIER = /(?:key[-_]?id|user|(?:user|key)[-_]?name|e-?mail)$/i;
/** Matches the names of keys that are not secret. */
const PUBLIC_KEY = /(?:public|publishable|idempotency|sort|partition|cache|site)[-_]?key$/i;

/** Checks `showKey` and the prefixes of a limit. `path` is that of the limit. */
export function checkKeySettings(
  limit: LimitShape,
  path: string,
  context: ValidationContext,
): void {
  checkShownSources(limit, path, context);
  checkPrefixesHaveEffect(limit, path, context);
  checkOverridesCoverNetworks(limit, path, context);
}

function checkShownSources(limit: LimitShape, limitPath: string, context: ValidationContext): void {
  const inKey = limit.key.flat().map(formatSource);

  for (const [index, sources] of (limit.showKey ?? []).entries()) {
    const entryPath = `${limitPath}/showKey/${index}`;
    const path = context.places.written(entryPath) ? entryPath : `${limitPath}/showKey`;

    for (const source of sources) {
      const text = formatSource(source);
      const grantsAccess = admitsCustomers(source, context);

      if (!inKey.includes(text)) {
        const message = `${text} is not in the key of this limit`;
        reporter(context, 'idle-show-key').atValue(path, message, `use ${inKey.join(' or ')}`);
      } else if (grantsAccess || hasNameOfCredential(source)) {
        const reason = grantsAccess
          ? 'requireCustomer accepts it as a'
          : 'its name suggests that it is a';
        const message = `${text} cannot be shown: ${reason} credential`;
        const hint =
          'remove it; to see customer names instead, add a label to each customer record';
        reporter(context, 'shown-credential').atValue(path, message, hint);
      }
    }
  }
}

/** Returns whether clients send a credential in this source, which other clients do not know. */
export function isSecretSource(source: KeySource, context: ValidationContext): boolean {
  const name = formatSource(source);
  if (IDENTIFIER.test(name) || PUBLIC_KEY.test(name)) return false;
  return hasNameOfCredential(source) || admitsCustomers(source, context);
}

/** Returns whether knowing the value of a source is enough to pass `requireCustomer`. */
function admitsCustomers(source: KeySource, { file, routeIndex }: ValidationContext): boolean {
  const ofCustomers = file.customers?.map(formatSource) ?? [];
  const needsCustomer = routeIndex.requiresCustomer;
  return needsCustomer && isSentByClient(source) && ofCustomers.includes(formatSource(source));
}

function checkPrefixesHaveEffect(
  limit: LimitShape,
  limitPath: string,
  context: ValidationContext,
): void {
  const sources = [...limit.key, ...(limit.fair ?? [])].flat();
  if (sources.some(({ kind }) => kind === 'ip')) return;

  const prefixes = { ipv4Prefix: limit.ipv4Prefix, ipv6Prefix: limit.ownIpv6Prefix };
  for (const [setting, bits] of Object.entries(prefixes)) {
    if (bits === undefined) continue;

    const message = `${setting} has no effect: this limit does not count by ip`;
    const hint = 'remove it, or add ip to the key';
    reporter(context, 'idle-prefix').atKey(`${limitPath}/${setting}`, message, hint);
  }
}

/**
 * Finds overrides that give numbers to a part of a network. That part would use the counter of the
 * whole network at another rate. Exempt and blocked addresses use no counter, so they are allowed.
 */
function checkOverridesCoverNetworks(
  limit: LimitShape,
  limitPath: string,
  context: ValidationContext,
): void {
  for (const [index, { key, deny, unlimited }] of limit.overrides.entries()) {
    if (deny || unlimited) continue;

    const texts = key.split(',');
    for (const [partIndex, sources] of limit.key.entries()) {
      if (!sources.some(({ kind }) => kind === 'ip')) continue;

      const block = readCidr(texts[partIndex]?.replace(/^ip=/, '') ?? '');
      if ('error' in block) continue;

      const prefix = block.value.includes(':') ? limit.ownIpv6Prefix : limit.ipv4Prefix;
      const [, bits] = block.value.split('/');
      if (prefix === undefined || Number(bits) <= prefix) continue;

      const path = `${limitPath}/overrides/${index}/key`;
      const message = `these addresses share one counter with the rest of their /${prefix}`;
      const hint = 'name the whole network, or use unlimited: true or deny: true';
      reporter(context, 'narrow-override').atValue(path, message, hint);
    }
  }
}
