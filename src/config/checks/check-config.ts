/** Checks that involve several settings. They run once each setting is valid. */
import { didYouMean } from '../../core/text/suggest.ts';
import type { KeySource } from '../config.ts';
import type { LimitShape } from '../schema.ts';
import { checkAdmin } from './check-admin.ts';
import { checkCosts } from './check-cost.ts';
import { checkCustomers, checkLowerLimits } from './check-customers.ts';
import { checkDurability } from './check-durability.ts';
import { checkFleetSize } from './check-fleet-size.ts';
import { checkLimit } from './check-limit.ts';
import { checkListeners } from './check-listeners.ts';
import { checkRequiredCustomers } from './check-required-customers.ts';
import { checkRoute } from './check-route.ts';
import { checkRouteOrder } from './check-route-order.ts';
import { checkEtcd, checkPeers, checkRedis, checkSharing, requireBlock } from './check-sharing.ts';
import { checkListenerTls, checkPresence, checkTlsFiles, checkUpstreamTls } from './check-tls.ts';
import { checkWaiting } from './check-waiting.ts';
import type { Subject } from './subject.ts';
import { reporter, warner } from './subject.ts';

/** The sources of keys that cannot choose the server of an upstream. */
const NEVER_STICKY: ReadonlySet<string> = new Set(['body', 'jwt', 'customer']);
/** The sources of keys in which a client can send any value. */
const CHOSEN_BY_CLIENT: ReadonlySet<string> = new Set(['header', 'cookie', 'query', 'body']);

/** Runs all checks, which add their findings to the errors and warnings of the subject. */
export function checkSemantics(subject: Subject): void {
  const { file } = subject;
  if (file.routes.length === 0 && file.rateLimitService === undefined) {
    const hint = 'add routes: list of routes';
    reporter(subject, 'missing-key').atValue('', 'the configuration has no routes', hint);
    return;
  }

  checkListeners(subject);
  checkAdmin(subject);
  checkListenerTls('tls', file, subject);
  checkRateLimitService(subject);
  checkProxies(subject);
  checkRedis(subject);
  checkEtcd(subject);
  checkPeers(subject);
  checkFleetSize(subject);
  checkTracing(subject);

  checkUpstreamTls(subject);
  checkUpstreams(subject);
  checkRouteOrder(subject);
  checkReferences(subject);
  checkInventedKeys(subject);
  checkCosts(subject);
  checkCustomers(subject);
  checkRequiredCustomers(subject);
  checkLowerLimits(subject);
  checkWaiting(subject);

  for (const [i, route] of file.routes.entries()) checkRoute(route, `routes/${i}`, subject);
  for (const [name, limit] of file.limits) {
    const path = `limits/${name}`;
    checkLimit(limit, path, subject);
    checkPresence(limit.key.flat(), `${path}/key`, subject);
    checkSharing(limit, path, subject);
    checkDurability(limit, path, subject);
  }
}

/** Reports settings that only trusted proxies can use. */
function checkProxies(subject: Subject): void {
  const { file, places } = subject;
  if (file.trustedProxies.length > 0) return;

  const report = (path: string, setting: string): void => {
    const hint = 'add the networks of your load balancers: trustedProxies: [10.0.0.0/8]';
    reporter(subject, 'no-proxies').atValue(path, `${setting} requires trustedProxies`, hint);
  };
  if (file.server.proxyProtocol) report('server/proxyProtocol', 'proxyProtocol');
  if (places.written('clientIpHeader')) report('clientIpHeader', 'clientIpHeader');
  for (const { name, plan = [] } of file.limits.values()) {
    if (plan.some(({ kind }) => kind === 'header')) report(`limits/${name}/plan`, 'plan');
  }
}

function checkRateLimitService(subject: Subject): void {
  const { rateLimitService: service } = subject.file;
  if (service === undefined) return;

  const block = 'rateLimitService';
  requireBlock('redis', block, block, subject);
  checkListenerTls(`${block}/tls`, service, subject);
  if (service.xds?.tls !== undefined) {
    checkTlsFiles(`${block}/xds`, service.xds.tls, 'listener-tls', subject);
  }
}

function checkUpstreams(subject: Subject): void {
  for (const [name, { servers, weights, sticky = [] }] of subject.file.upstreams) {
    const path = `upstreams/${name}`;
    checkStickyKey(sticky, `${path}/sticky`, subject);
    if (weights === undefined || weights.length === servers.length) continue;

    const counts = `weights (${weights.length}) and servers (${servers.length})`;
    const message = `the numbers of ${counts} differ`;
    const hint = 'write one weight for each server, in the same order';
    reporter(subject, 'server-weights').atValue(`${path}/weights`, message, hint);
  }
}

/** Checks the key by which an upstream chooses a server for each client. */
function checkStickyKey(sticky: readonly KeySource[], path: string, subject: Subject): void {
  checkPresence(sticky, path, subject);

  const unsupported = sticky.find(({ kind }) => NEVER_STICKY.has(kind));
  if (unsupported === undefined) return;

  const source = unsupported.kind === 'body' ? 'a field of the body' : unsupported.kind;
  const message = `servers cannot be chosen by ${source}`;
  reporter(subject, 'bad-key-part').atValue(path, message, 'use ip, a header or a cookie');
}

/** A place where a route names an upstream or a limit. */
interface Reference {
  readonly path: string;
  readonly name: string;
}

/** Finds undefined and unused upstreams and limits. */
function checkReferences(subject: Subject): void {
  const toUpstreams: Reference[] = [];
  const toLimits: Reference[] = [];
  for (const [routeIndex, { upstream, limits, usage = [] }] of subject.file.routes.entries()) {
    const route = `routes/${routeIndex}`;
    if (upstream !== undefined) toUpstreams.push({ path: `${route}/upstream`, name: upstream });
    for (const [i, { name }] of limits.entries()) {
      toLimits.push({ path: `${route}/limits/${i}/limit`, name });
    }
    for (const [i, name] of usage.entries()) toLimits.push({ path: `${route}/usage/${i}`, name });
  }

  checkNames(subject, 'upstream', toUpstreams);
  checkNames(subject, 'limit', toLimits);
}

function checkNames(
  subject: Subject,
  noun: 'upstream' | 'limit',
  references: readonly Reference[],
): void {
  const { file, places } = subject;
  const section = `${noun}s` as const;
  const defined = [...file[section].keys()];

  const unknown = references.filter(({ name }) => !file[section].has(name));
  for (const { path, name } of unknown) {
    const message = `unknown ${noun} ${places.show(path, name)}`;
    reporter(subject, `unknown-${noun}`).atValue(path, message, didYouMean(name, defined));
  }
  // After a misspelled reference, the intended name would be reported as unused, too.
  if (unknown.length > 0) return;

  const used = new Set(references.map(({ name }) => name));
  for (const name of defined) {
    if (used.has(name)) continue;

    const message = `${noun} "${name}" is not used by any route`;
    const hint = 'add it to a route, or remove it';
    reporter(subject, `unused-${noun}`).atKey(`${section}/${name}`, message, hint);
  }
}

/**
 * Warns if clients can evade all limits of a route with invented values of a header, cookie or
 * query parameter. One enforced limit with another key, such as `ip` or `global`, prevents that.
 */
function checkInventedKeys(subject: Subject): void {
  const { routes, limits } = subject.file;
  for (const route of routes) {
    if (route.requireCustomer) continue;

    const enforced = route.limits
      .flatMap(({ name }) => limits.get(name) ?? [])
      .filter(({ mode }) => mode === 'enforce');
    const [first] = enforced;
    if (first === undefined || !enforced.every(hasKeyChosenByClient)) continue;

    const message = 'clients can evade this limit: each invented key gets a new quota';
    const path = `limits/${first.name}/key`;
    warner(subject, 'made-up-keys').atValue(path, message, hintAgainstInventedKeys(first));
  }
}

function hasKeyChosenByClient({ key }: LimitShape): boolean {
  return key.flat().some(({ kind }) => CHOSEN_BY_CLIENT.has(kind));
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

function checkTracing(subject: Subject): void {
  for (const name of Object.keys(subject.file.tracing?.headers ?? {})) {
    if (!EXPORTER_HEADERS.has(name.toLowerCase())) continue;
    const message = `${name} is set by the exporter and cannot be configured`;
    reporter(subject, 'tracing-header').atKey(`tracing/headers/${name}`, message, 'remove it');
  }
}
