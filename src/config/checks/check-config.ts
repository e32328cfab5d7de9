/**
 * Finds the mistakes in a configuration that involve several settings, such as a route that names
 * an unknown limit. The checks run once each setting is valid by itself. {@link checkSemantics}
 * calls the checks in this folder; those without a file of their own follow it here.
 */

import { didYouMean } from '../../base/text/suggest.ts';
import { isFileEntry } from '../addresses/file-entries.ts';
import type { KeySource } from '../config.ts';
import { KEY_SOURCES } from '../keys/key-sources.ts';
import { writtenRoutes } from '../routes/alternative-routes.ts';
import type { LimitShape } from '../schema/shapes.ts';
import { checkAddressFiles } from './check-address-files.ts';
import { checkAdmin } from './check-admin.ts';
import { checkBan } from './check-ban.ts';
import { checkConditions, hasCondition } from './check-conditions.ts';
import { checkCosts } from './check-cost.ts';
import { checkCustomerHeaders } from './check-customer-headers.ts';
import { checkCustomers } from './check-customers.ts';
import { checkDurability } from './check-durability.ts';
import { checkFleetSize } from './check-fleet-size.ts';
import { checkGeoIp } from './check-geoip.ts';
import { checkLimit } from './check-limit.ts';
import { checkLowerLimits, checkMissingPlans } from './check-limits-of-routes.ts';
import { checkListeners } from './check-listeners.ts';
import { checkOtherwise } from './check-otherwise.ts';
import { checkParams } from './check-params.ts';
import { checkRequestId } from './check-request-id.ts';
import { checkRequiredCustomers } from './check-required-customers.ts';
import { checkRoute } from './check-route.ts';
import { checkRouteNames } from './check-route-names.ts';
import { checkRouteOrder } from './check-route-order.ts';
import { checkEtcd, checkPeers, checkRedis, checkSharing, requireBlock } from './check-sharing.ts';
import { checkSize } from './check-size.ts';
import { checkListenerTls, checkPresence, checkTlsFiles, checkUpstreamTls } from './check-tls.ts';
import { checkWaiting } from './check-waiting.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter, warner } from './validation-context.ts';

/** Runs all checks, which add their findings to the errors and warnings of the context. */
export function checkSemantics(context: ValidationContext): void {
  const { file } = context;
  if (file.routes.length === 0 && file.rateLimitService === undefined) {
    const hint = 'add a routes list with at least one route';
    reporter(context, 'missing-key').atValue('', 'the configuration has no routes', hint);
    return;
  }

  if (!checkSize(context) || !checkRequiredKeys(context)) return;

  checkListeners(context);
  checkAdmin(context);
  checkListenerTls('tls', file, context);
  checkRateLimitService(context);
  checkProxies(context);
  checkOpenProxies(context);
  checkRequestId(context);
  checkRedis(context);
  checkEtcd(context);
  checkPeers(context);
  checkFleetSize(context);
  checkTracing(context);

  checkUpstreamTls(context);
  checkUpstreams(context);
  checkRouteOrder(context);
  checkRouteNames(context);
  checkReferences(context);
  checkOtherwise(context);
  checkParams(context);
  checkGeoIp(context);
  checkAddressFiles(context);
  checkInventedKeys(context);
  checkConditions(context);
  checkCosts(context);
  checkCustomers(context);
  checkRequiredCustomers(context);
  checkCustomerHeaders(context);
  checkLowerLimits(context);
  checkMissingPlans(context);
  checkWaiting(context);
  checkBodySizes(context);

  for (const { route, path } of writtenRoutes(file)) checkRoute(route, path, context);
  for (const [name, limit] of file.limits) {
    const path = `limits/${name}`;
    checkLimit(limit, path, context);
    checkPresence(limit.key.flat(), `${path}/key`, context);
    checkBan(limit, path, context);
    checkSharing(limit, path, context);
    checkDurability(limit, path, context);
  }
}

/** Reports limits that need a key and have none. Returns whether other checks can rely on keys. */
function checkRequiredKeys(context: ValidationContext): boolean {
  const keyless = [...context.file.limits.values()].filter(
    ({ key, deny, ban }) => key.length === 0 && (!deny || ban !== undefined),
  );
  for (const { name, deny } of keyless) {
    const message = `limit ${name} has no key${deny ? ' for its ban' : ''}`;
    reporter(context, 'missing-key').atKey(`limits/${name}`, message, 'for example key: ip');
  }
  return keyless.length === 0;
}

/** Reports settings that only trusted proxies can use. */
function checkProxies(context: ValidationContext): void {
  const { file, places } = context;
  if (file.trustedProxies.length > 0) return;

  const report = (path: string, setting: string): void => {
    const hint = 'add the networks of your load balancers: trustedProxies: [10.0.0.0/24]';
    reporter(context, 'no-proxies').atValue(path, `${setting} requires trustedProxies`, hint);
  };
  if (file.server.proxyProtocol) report('server/proxyProtocol', 'proxyProtocol');
  if (places.written('clientIpHeader')) report('clientIpHeader', 'clientIpHeader');
  for (const { name, plan = [] } of file.limits.values()) {
    if (plan.some(({ kind }) => kind === 'header')) report(`limits/${name}/plan`, 'plan');
  }
}

/** Warns if all addresses are trusted. Files are skipped, because their parser rejects `/0`. */
function checkOpenProxies(context: ValidationContext): void {
  for (const [i, entry] of context.file.trustedProxies.entries()) {
    if (isFileEntry(entry) || !entry.endsWith('/0')) continue;

    const risk = 'lets clients choose their own IP address, and so evade limits and blocks';
    const message = `trusting ${entry} ${risk}`;
    const hint = 'list only the networks of your load balancers';
    warner(context, 'open-proxies').atValue(`trustedProxies/${i}`, message, hint);
  }
}

function checkRateLimitService(context: ValidationContext): void {
  const { rateLimitService: service } = context.file;
  if (service === undefined) return;

  const block = 'rateLimitService';
  requireBlock('redis', block, block, context);
  checkListenerTls(`${block}/tls`, service, context);
  if (service.xds?.tls !== undefined) {
    checkTlsFiles(`${block}/xds`, service.xds.tls, 'listener-tls', context);
  }
}

function checkUpstreams(context: ValidationContext): void {
  for (const [name, upstream] of context.file.upstreams) {
    const { servers, weights, sticky = [], http2, keepAlive } = upstream;
    const path = `upstreams/${name}`;
    checkStickyKey(sticky, `${path}/sticky`, context);
    if (http2 && !keepAlive) {
      const message =
        'keepAlive cannot be false with http2, because HTTP/2 requests share connections';
      const hint = 'remove keepAlive or http2';
      reporter(context, 'http2-keep-alive').atValue(`${path}/keepAlive`, message, hint);
    }
    if (weights === undefined || weights.length === servers.length) continue;

    const counts = `weights (${weights.length}) and servers (${servers.length})`;
    const message = `the numbers of ${counts} differ`;
    const hint = 'write one weight for each server, in the same order';
    reporter(context, 'server-weights').atValue(`${path}/weights`, message, hint);
  }
}

/** Checks the key by which an upstream chooses a server for each client. */
function checkStickyKey(
  sticky: readonly KeySource[],
  path: string,
  context: ValidationContext,
): void {
  checkPresence(sticky, path, context);

  const unsupported = sticky.find(needsBodyOrCaller);
  if (unsupported === undefined) return;

  const source = unsupported.kind === 'body' ? 'a field of the body' : unsupported.kind;
  const message = `servers cannot be chosen by ${source}`;
  reporter(context, 'bad-key-part').atValue(path, message, 'use ip, a header or a cookie');
}

function needsBodyOrCaller({ kind }: KeySource): boolean {
  const { from } = KEY_SOURCES[kind];
  return from === 'body' || from === 'caller';
}

/** A place where a route names an upstream or a limit. */
interface Reference {
  readonly path: string;
  readonly name: string;
}

/** Finds undefined and unused upstreams and limits. */
function checkReferences(context: ValidationContext): void {
  const toUpstreams: Reference[] = [];
  const toLimits: Reference[] = [];
  for (const { route: written, path: route } of writtenRoutes(context.file)) {
    const { upstream, limits, usage = [] } = written;
    if (upstream !== undefined) toUpstreams.push({ path: `${route}/upstream`, name: upstream });
    for (const [i, { name }] of limits.entries()) {
      toLimits.push({ path: `${route}/limits/${i}/limit`, name });
    }
    for (const [i, name] of usage.entries()) toLimits.push({ path: `${route}/usage/${i}`, name });
  }

  checkNames(context, 'upstream', toUpstreams);
  checkNames(context, 'limit', toLimits);
}

function checkNames(
  context: ValidationContext,
  noun: 'upstream' | 'limit',
  references: readonly Reference[],
): void {
  const { file, places } = context;
  const section = `${noun}s` as const;
  const defined = [...file[section].keys()];

  const unknown = references.filter(({ name }) => !file[section].has(name));
  for (const { path, name } of unknown) {
    const message = `unknown ${noun} ${places.show(path, name)}`;
    reporter(context, `unknown-${noun}`).atValue(path, message, didYouMean(name, defined));
  }
  // After a misspelled reference, the intended name would be reported as unused, too.
  if (unknown.length > 0) return;

  const used = new Set(references.map(({ name }) => name));
  for (const name of defined) {
    if (used.has(name)) continue;

    const message = `${noun} "${name}" is not used by any route`;
    const hint = 'add it to a route, or remove it';
    reporter(context, `unused-${noun}`).atKey(`${section}/${name}`, message, hint);
  }
}

/**
 * Warns if clients can evade all limits of a route with invented values of a header, cookie or
 * query parameter. One enforced limit with another key, such as `ip` or `global`, prevents that,
 * unless it has a `match`.
 */
function checkInventedKeys(context: ValidationContext): void {
  const { routes, limits } = context.file;
  for (const route of routes) {
    if (route.requireCustomer) continue;

    const enforced = route.limits
      .flatMap(({ name }) => limits.get(name) ?? [])
      .filter(({ mode, match, deny }) => mode === 'enforce' && !deny && !hasCondition(match));
    const [first] = enforced;
    if (first === undefined || !enforced.every(hasKeyChosenByClient)) continue;

    const message = 'clients can evade this limit: every key that they make up gets a fresh quota';
    const path = `limits/${first.name}/key`;
    warner(context, 'made-up-keys').atValue(path, message, hintAgainstInventedKeys(first));
  }
}

function hasKeyChosenByClient({ key }: LimitShape): boolean {
  return key.flat().some(({ kind }) => KEY_SOURCES[kind].choice === 'free');
}

/** A key such as `header:x-real-ip` is meant to be the address of the client. */
function hintAgainstInventedKeys({ key }: LimitShape): string {
  for (const source of key.flat()) {
    if ('name' in source && source.name.endsWith('-ip')) {
      return `use key: ip, with clientIpHeader: ${source.name}`;
    }
  }
  return 'add a limit with key: ip to the same route';
}

/** Warns of routes with `maxBodyBytes` if forward auth, which gets no bodies, uses the routes. */
function checkBodySizes(context: ValidationContext): void {
  const { forwardAuth, routes } = context.file;
  if (forwardAuth === undefined) return;

  for (const [i, { maxBodyBytes }] of routes.entries()) {
    if (maxBodyBytes === undefined) continue;

    const message =
      'maxBodyBytes does not apply to forward auth, because forward auth cannot see request bodies';
    const hint = 'send these requests through Sluice, or limit the body size in your proxy';
    warner(context, 'idle-check').atKey(`routes/${i}/maxBodyBytes`, message, hint);
  }
}

/** Headers that the exporter sets, in lower case. */
const EXPORTER_HEADERS: ReadonlySet<string> = new Set([
  'connection',
  'content-encoding',
  'content-length',
  'content-type',
  'host',
  'transfer-encoding',
  'user-agent',
]);

function checkTracing(context: ValidationContext): void {
  for (const name of Object.keys(context.file.tracing?.headers ?? {})) {
    if (!EXPORTER_HEADERS.has(name.toLowerCase())) continue;
    const message = `${name} is set by the exporter and cannot be configured`;
    reporter(context, 'tracing-header').atKey(`tracing/headers/${name}`, message, 'remove it');
  }
}
