/** Checks that involve several settings. They run once each setting is valid. */
import type { Ordered } from '../core/pattern-index.ts';
import { earlier, FirstByMethod, PatternIndex } from '../core/pattern-index.ts';
import type { PathMode } from '../core/patterns.ts';
import { ANY_SEGMENT, loosePattern } from '../core/patterns.ts';
import { didYouMean } from '../core/suggest.ts';
import { canonicalHost, isLoopback, isWildcard } from './addresses.ts';
import { checkAdmin } from './check-admin.ts';
import { checkCosts } from './check-cost.ts';
import { checkCustomers, checkLowerLimits } from './check-customers.ts';
import { checkDurability } from './check-durability.ts';
import { checkLimit } from './check-limit.ts';
import { checkRoute } from './check-route.ts';
import { checkEtcd, checkPeers, checkRedis, checkSharing, requireBlock } from './check-sharing.ts';
import { checkListenerTls, checkPresence, checkTlsFiles, checkUpstreamTls } from './check-tls.ts';
import type { Address } from './config.ts';
import { routeName } from './config.ts';
import type { LimitShape } from './schema.ts';
import type { Subject } from './subject.ts';
import { reporter } from './subject.ts';

export function checkSemantics(subject: Subject): void {
  const { file } = subject;
  if (file.routes.length === 0 && file.rateLimitService === undefined) {
    reporter(subject, 'missing-key').atValue(
      '',
      'the configuration has no routes',
      'add routes: list of routes',
    );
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
  checkTracing(subject);
  checkUpstreamTls(subject);
  checkUpstreams(subject);
  checkRoutes(subject);
  checkReferences(subject);
  checkInventedKeys(subject);
  checkCosts(subject);
  checkCustomers(subject);
  checkLowerLimits(subject);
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
function checkProxies({ file, places, errors }: Subject): void {
  if (file.trustedProxies.length > 0) return;
  const plans = [...file.limits.values()].filter(({ plan }) =>
    plan?.some(({ kind }) => kind === 'header'),
  );
  const uses = [
    ...(file.server.proxyProtocol ? ['server/proxyProtocol'] : []),
    ...(places.written('clientIpHeader') ? ['clientIpHeader'] : []),
    ...plans.map(({ name }) => `limits/${name}/plan`),
  ];
  for (const path of uses) {
    errors.add(places.valueAt(path), path, {
      code: 'no-proxies',
      message: `${path.replace(/.*\//, '')} requires trustedProxies`,
      hint: 'add the networks of your load balancers: trustedProxies: [10.0.0.0/8]',
    });
  }
}

/** Checks that listeners do not conflict, and that no upstream is the gateway itself. */
function checkListeners(subject: Subject): void {
  const { file, places } = subject;
  const { admin, peers, tls, forwardAuth, rateLimitService: service, routes } = file;
  const listen = routes.length === 0 ? undefined : file.listen;
  const listeners: readonly (readonly [
    name: string,
    path: string,
    address: Address | undefined,
  ])[] = [
    ['listen', 'listen', listen],
    ['admin', 'admin/listen', admin.listen],
    // It uses TCP, too.
    ['peers', 'peers/listen', peers?.listen],
    ['tls.redirect', 'tls/redirect', tls?.redirect],
    ['forwardAuth', 'forwardAuth/listen', forwardAuth?.listen],
    ['rateLimitService', 'rateLimitService/listen', service?.listen],
    ...(service?.http ?? []).map(
      (address, i) => ['rateLimitService', `rateLimitService/http/${i}`, address] as const,
    ),
  ];
  for (const [i, [name, path, address]] of listeners.entries()) {
    for (const [other, otherPath, otherAddress] of listeners.slice(0, i)) {
      if (address === undefined || otherAddress === undefined || !conflict(address, otherAddress))
        continue;
      const message = `${other} and ${name} both use port ${address.port}`;
      const at = places.written(path) ? path : otherPath;
      reporter(subject, 'same-port').atValue(at, message, 'use another port for one of them');
    }
  }
  for (const [name, { servers }] of file.upstreams) {
    for (const [i, server] of servers.entries()) {
      if (!pointsAt(server, file.listen)) continue;
      const message = 'this server is the gateway itself, which would cause a forwarding loop';
      const hint = 'use the address of the service behind the gateway';
      reporter(subject, 'upstream-loop').atValue(`upstreams/${name}/servers/${i}`, message, hint);
    }
  }
}

function checkRateLimitService(subject: Subject): void {
  const { rateLimitService: service } = subject.file;
  if (service === undefined) return;
  const block = 'rateLimitService';
  requireBlock('redis', block, block, subject);
  checkListenerTls(`${block}/tls`, service, subject);
  if (service.xds?.tls !== undefined)
    checkTlsFiles(`${block}/xds`, service.xds.tls, 'listener-tls', subject);
}

/** Whether two listeners cannot use both addresses. */
function conflict(a: Address, b: Address): boolean {
  if (a.port === 0 || a.port !== b.port) return false;
  return (
    isWildcard(a.host) || isWildcard(b.host) || canonicalHost(a.host) === canonicalHost(b.host)
  );
}

function pointsAt(server: string, listen: Address): boolean {
  if (server === listen.host) return true;
  const url = new URL(server);
  const port = Number(url.port) || (url.protocol === 'https:' ? 443 : 80);
  if (port !== listen.port) return false;
  const host = canonicalHost(url.hostname);
  return (
    host === canonicalHost(listen.host) ||
    (isWildcard(listen.host) && (isLoopback(host) || isWildcard(host)))
  );
}

function checkUpstreams(subject: Subject): void {
  for (const [name, { servers, weights = servers, sticky = [] }] of subject.file.upstreams) {
    const path = `upstreams/${name}`;
    checkPresence(sticky, `${path}/sticky`, subject);
    const late = sticky.find(
      ({ kind }) => kind === 'body' || kind === 'jwt' || kind === 'customer',
    );
    if (late !== undefined) {
      const message = `servers cannot be chosen by ${late.kind === 'body' ? 'a field of the body' : late.kind}`;
      reporter(subject, 'bad-key-part').atValue(
        `${path}/sticky`,
        message,
        'use ip, a header or a cookie',
      );
    }
    if (weights.length === servers.length) continue;
    const message = `the numbers of weights (${weights.length}) and servers (${servers.length}) differ`;
    const hint = 'write one weight for each server, in the same order';
    reporter(subject, 'server-weights').atValue(`${path}/weights`, message, hint);
  }
}

/** Finds undefined and unused upstreams and limits. */
function checkReferences(subject: Subject): void {
  const { routes } = subject.file;
  const upstreams = routes.map(({ upstream }, i) => [`routes/${i}/upstream`, upstream] as const);
  const limits = routes.flatMap(({ limits, usage = [] }, i) => [
    ...limits.map(({ name }, k) => [`routes/${i}/limits/${k}/limit`, name] as const),
    ...usage.map((name, k) => [`routes/${i}/usage/${k}`, name] as const),
  ]);
  checkNames(subject, 'upstream', upstreams);
  checkNames(subject, 'limit', limits);
}

/** @param uses the path of each reference, and the name */
function checkNames(
  subject: Subject,
  noun: 'upstream' | 'limit',
  uses: readonly (readonly [string, string | undefined])[],
): void {
  const { file, places } = subject;
  const section = `${noun}s` as const;
  const defined = [...file[section].keys()];
  const unknown = uses.filter(([, name]) => name !== undefined && !file[section].has(name));
  for (const [path, name = ''] of unknown) {
    const message = `unknown ${noun} ${places.show(path, name)}`;
    reporter(subject, `unknown-${noun}`).atValue(path, message, didYouMean(name, defined));
  }
  // The unused name may be the intended one.
  if (unknown.length > 0) return;
  const used = new Set(uses.map(([, name]) => name));
  for (const name of defined) {
    if (used.has(name)) continue;
    const message = `${noun} "${name}" is not used by any route`;
    reporter(subject, `unused-${noun}`).atKey(
      `${section}/${name}`,
      message,
      'add it to a route, or remove it',
    );
  }
}

interface CheckedRoute extends Ordered {
  /** In upper case; undefined: any. */
  readonly methods: readonly string[] | undefined;
  readonly path: string;
  readonly paths: PathMode;
}

/** Earlier routes whose patterns are equal in loose mode. */
class LoosePattern {
  readonly routes: CheckedRoute[] = [];
  /** Those that compare paths in loose mode. */
  readonly first = new FirstByMethod<CheckedRoute>();
}

/**
 * Finds duplicate route names, and routes that are unreachable because earlier ones match first.
 */
function checkRoutes({ file, places, errors, warnings }: Subject): void {
  const names = new Map<string, number>();
  const exact = new PatternIndex(() => new FirstByMethod<CheckedRoute>());
  const loose = new PatternIndex(() => new LoosePattern());
  for (const [i, route] of file.routes.entries()) {
    const path = `routes/${i}`;
    const name = routeName(route, i);
    const first = names.get(name);
    if (first !== undefined) {
      const at = places.written(`${path}/name`) ? `${path}/name` : `routes/${first}/name`;
      errors.add(places.valueAt(at), at, {
        code: 'duplicate-route',
        message: `two routes are named ${places.show(at, name)}`,
        hint: `rename route ${first + 1} or ${i + 1}; a route without a name is called route-<position>`,
      });
    } else names.set(name, i);
    const { host, path: written = '/*', methods } = route.match;
    const pattern = written.replace(ANY_SEGMENT, '{}');
    const paths = file.upstreams.get(route.upstream ?? '')?.paths ?? 'loose';
    const checked: CheckedRoute = { order: i, methods, path: pattern, paths };
    const at = places.valueAt(path);
    const alike = loose.at(host, loosePattern(pattern));
    const exactly = exact.covering(host, pattern);
    // If routes differ only in spelling, each gets the requests with its exact spelling.
    const loosely = loose.covering(host, loosePattern(pattern)).filter((other) => other !== alike);
    const covered = covering(methods, [...exactly, ...loosely.map(({ first }) => first)]);
    const respelled = alike.routes.find(
      (other) => isRespelled(other, checked) && shareMethod(other, checked),
    );
    if (covered !== undefined) {
      errors.add(at, path, {
        code: 'shadowed-route',
        message: `${nameOf(checked)} is unreachable: ${covered.map(nameOf).join(' and ')} always match${covered.length === 1 ? 'es' : ''} first`,
        hint: 'put the more specific route first; GET includes HEAD, and case, trailing slashes and ;parameters of a path only matter with paths: exact',
      });
    } else if (respelled !== undefined) {
      warnings.add(at, path, {
        code: 'respelled-route',
        message: `the paths of ${nameOf(respelled)} and ${nameOf(checked)} differ only in case, trailing slashes or ;parameters`,
        hint: 'requests use the route with their exact spelling, or the first one; remove one of them, or set paths: exact for the upstreams',
      });
    }
    exact.at(host, pattern).add(checked, methods);
    alike.routes.push(checked);
    if (paths === 'loose') alike.first.add(checked, methods);
  }
}

function nameOf({ order }: CheckedRoute): string {
  return `route ${order + 1}`;
}

/**
 * Whether two routes with equal patterns in loose mode differ in spelling, and at least one uses
 * loose mode.
 */
function isRespelled(a: CheckedRoute, b: CheckedRoute): boolean {
  return a.path !== b.path && (a.paths === 'loose' || b.paths === 'loose');
}

function shareMethod({ methods: a }: CheckedRoute, { methods: b }: CheckedRoute): boolean {
  return a?.some((method) => b?.includes(method) ?? true) ?? true;
}

/**
 * The routes that together match all requests with these methods (undefined: any); undefined if
 * some requests match none.
 */
function covering(
  methods: readonly string[] | undefined,
  patterns: readonly FirstByMethod<CheckedRoute>[],
): readonly CheckedRoute[] | undefined {
  const first = (method: string): CheckedRoute | undefined =>
    patterns.map((pattern) => pattern.get(method)).reduce(earlier, undefined);
  const forAll = patterns.map((pattern) => pattern.any).reduce(earlier, undefined);
  if (methods === undefined) return forAll && [forAll];
  const by = new Set<CheckedRoute>();
  for (const method of methods) {
    const route = method === 'HEAD' ? earlier(first('HEAD'), first('GET')) : first(method);
    if (route === undefined || route === forAll) return forAll && [forAll];
    by.add(route);
  }
  return [...by].sort((a, b) => a.order - b.order);
}

/**
 * Warns if clients can evade all limits of a route with invented values of a header, cookie or
 * query parameter. One enforced limit with another key, such as `ip` or `global`, prevents that.
 */
function checkInventedKeys({ file, places, warnings }: Subject): void {
  for (const { limits } of file.routes) {
    const enforced = limits
      .map(({ name }) => name)
      .filter((name) => file.limits.get(name)?.mode === 'enforce');
    const [first] = enforced;
    if (first === undefined || !enforced.every((name) => isChosenByClient(file.limits.get(name))))
      continue;
    const path = `limits/${first}/key`;
    const names = file.limits
      .get(first)
      ?.key.flat()
      .map((source) => ('name' in source ? source.name : ''));
    const address = names?.find((name) => name.endsWith('-ip'));
    warnings.add(places.valueAt(path), path, {
      code: 'made-up-keys',
      message: 'clients can evade this limit: each invented key gets a new quota',
      hint: address
        ? `use key: ip, with clientIpHeader: ${address}`
        : 'add a limit with key: ip to the same route',
    });
  }
}

/** Whether clients can choose a part of the key. */
function isChosenByClient(limit: LimitShape | undefined): boolean {
  return limit?.key.flat().some(({ kind }) => /^(?:header|cookie|query|body)$/.test(kind)) === true;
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
