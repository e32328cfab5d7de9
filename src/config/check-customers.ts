/** Checks what identifies customers and blocked clients, and whether their plans have an effect. */
import { isDeepStrictEqual } from 'node:util';
import { CREDENTIAL_NAMES } from '../core/credential-names.ts';
import { formatRate } from '../core/units.ts';
import { isLoopback } from './addresses.ts';
import { checkPresence } from './check-tls.ts';
import type { ClientPattern } from './config.ts';
import { customersOf } from './config.ts';
import type { LimitShape } from './schema.ts';
import type { Subject } from './subject.ts';
import { reporter } from './subject.ts';

export function checkCustomers(subject: Subject): void {
  const { limits, customers = [], block, exempt } = subject.file;
  checkJwksUrl(subject);
  checkPresence(customers, 'customers', subject);
  for (const [i, { source, value }] of block.entries()) {
    const path = `block/${i}`;
    checkPresence([source], path, subject);
    const message = `${value} blocks all clients`;
    if (source.kind === 'ip' && value.endsWith('/0'))
      subject.warnings.add(subject.places.valueAt(path), path, {
        code: 'blocked-all',
        message,
        hint: 'remove it',
      });
  }
  for (const [i, client] of exempt.entries()) checkExemption(client, `exempt/${i}`, subject);
  const isUnclear = customersOf(subject.file) === undefined;
  for (const [name, { key, plan = [], plans }] of limits) {
    const path = `limits/${name}`;
    if (isUnclear && (plans.size > 0 || key.flat().some(({ kind }) => kind === 'customer'))) {
      const hint = 'set it, for example customers: jwt:sub';
      reporter(subject, 'no-customers').atKey(
        path,
        'it is unclear what identifies a customer',
        hint,
      );
    }
    checkPresence(plan, `${path}/plan`, subject);
    if (plan.every(({ kind }) => kind === 'jwt' || kind === 'header')) continue;
    const hint = 'use jwt:<claim>, or header:<name> of a trusted proxy';
    reporter(subject, 'bad-key-part').atValue(
      `${path}/plan`,
      'clients could choose their plan',
      hint,
    );
  }
}

/** Warns if the keys that verify tokens cross a network without TLS. */
function checkJwksUrl({ file, places, warnings }: Subject): void {
  if (file.jwt === undefined) return;
  const { protocol, hostname } = new URL(file.jwt.jwks);
  if (protocol !== 'http:' || isLoopback(hostname)) return;

  warnings.add(places.valueAt('jwt/jwks'), 'jwt/jwks', {
    code: 'jwks-without-tls',
    message:
      'jwks uses http://, so anyone on the network path can replace the keys and forge tokens',
    hint: 'use https://',
  });
}

/**
 * Warns of an exemption that any client can claim. Messages omit its value, which may be a secret.
 */
function checkExemption({ source, value }: ClientPattern, path: string, subject: Subject): void {
  const { file, places, warnings } = subject;
  const warn = (message: string, hint: string): void =>
    warnings.add(places.valueAt(path), path, { code: 'open-exemption', message, hint });

  checkPresence([source], path, subject);
  if (source.kind === 'ip' && value.endsWith('/0')) {
    warn(`${value} exempts all clients`, 'remove it');
  }

  const isSentByClient =
    source.kind === 'header' || source.kind === 'query' || source.kind === 'cookie';
  if (!isSentByClient || CREDENTIAL_NAMES.includes(source.name)) return;

  const field = `${source.kind}:${source.name}`;
  const alternatives = 'exempt an address, an API key or a claim of a token';
  const risk = `any client can send ${field}`;
  if (file.trustedProxies.length === 0) {
    warn(`${risk}, so this exempt entry has no effect without trustedProxies`, alternatives);
  } else if (field === 'header:user-agent') {
    warn(`${risk}, so it exempts only the requests of trusted proxies themselves`, alternatives);
  } else {
    const hint = `${alternatives}, or let the proxy remove it from the requests of clients`;
    warn(`${risk} through a trusted proxy, and is then exempt`, hint);
  }
}

/**
 * Warns of overrides and plans without effect, because another limit of a route allows the same
 * client less. A limit with overrides or plans of its own probably has one for these clients, too.
 */
export function checkLowerLimits({ file, places, warnings }: Subject): void {
  for (const limit of file.limits.values()) {
    const numbers = [
      ...limit.overrides.map((override, i) => [`overrides/${i}`, override] as const),
      ...[...limit.plans].map(([name, plan]) => [`plans/${name}`, plan] as const),
    ];
    if (numbers.length === 0 || limit.mode === 'shadow') continue;
    const routes = file.routes.filter(({ limits }) =>
      limits.some(({ name }) => name === limit.name),
    );
    for (const name of new Set(routes.flatMap(({ limits }) => limits.map(({ name }) => name)))) {
      const other = file.limits.get(name);
      if (other === undefined || !appliesToAll(other, limit)) continue;
      for (const [at, { unlimited, rates = [] }] of numbers) {
        const lower = other.rates?.find(
          ({ count, windowMs }) =>
            unlimited ||
            rates.some((rate) => count * Math.max(1, rate.windowMs / windowMs) < rate.count),
        );
        if (lower === undefined) continue;
        const path = `limits/${limit.name}/${at}`;
        const message = `limit "${name}" allows these clients only ${formatRate(lower)}`;
        warnings.add(places.keyAt(path), path, {
          code: 'lower-limit',
          message,
          hint: 'raise it, or add plans to it',
        });
      }
    }
  }
}

/**
 * Whether the limit has one counter for all requests of a client, and no other rates for some
 * clients.
 */
function appliesToAll(other: LimitShape, { key }: LimitShape): boolean {
  if (other.mode === 'shadow' || other.overrides.length > 0 || other.plans.size > 0) return false;
  return (
    isDeepStrictEqual(other.key, key) ||
    other.key.flat().every(({ kind }) => kind === 'ip' || kind === 'global')
  );
}
