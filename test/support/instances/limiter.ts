import type { Logger } from '../../../src/base/logger.ts';
import { ErrorLog } from '../../../src/base/logger.ts';
import { runAtOnce } from '../../../src/base/steps.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import type { Telemetry } from '../../../src/base/vocabulary/telemetry.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { KeySource, LimitConfig } from '../../../src/config/config.ts';
import { TopKeys } from '../../../src/extensions/dashboard/top-keys/top-keys.ts';
import { UNSEEN_COSTS } from '../../../src/limiter/costs/llm/unseen-costs.ts';
import type { LimitSet } from '../../../src/limiter/limit-set.ts';
import type { CompiledLimits, Limiter, LimiterDeps } from '../../../src/limiter/limiter.ts';
import { createLimiter } from '../../../src/limiter/limiter.ts';
import { readFields } from '../../../src/request/body/request-fields.ts';
import type { LimitedRequest, RequestFields } from '../../../src/request/limited-request.ts';
import { normalizePath } from '../../../src/request/normalize-path.ts';
import { AsyncStrategy, MemoryStrategy } from '../stand-ins/memory-strategy.ts';

export const IP: KeySource = { kind: 'ip' };
export const API_KEY: KeySource = { kind: 'header', name: 'x-api-key' };

export function limit(extra: Partial<LimitConfig> = {}): LimitConfig {
  return {
    name: 'per-client',
    key: [[IP]],
    ipv6Prefix: 56,
    sharing: 'local',
    onFailure: 'local',
    mode: 'enforce',
    whenMissing: 'auto',
    deny: false,
    match: [],
    except: [],
    showKey: undefined,
    ipv4Prefix: undefined,
    ownIpv6Prefix: undefined,
    waitMs: 0,
    ban: undefined,
    follow: false,
    fair: undefined,
    highestPriority: 'normal',
    routePriorities: [],
    cost: { request: 1 },
    reserve: 'auto',
    allowUnmetered: undefined,
    charge: undefined,
    plan: undefined,
    plans: new Map(),
    calendar: undefined,
    overrides: [],
    response: undefined,
    algorithm: 'sliding-window',
    rates: [{ count: 3, windowMs: 60_000 }],
    burst: undefined,
    max: 1,
    permitTtlMs: 30_000,
    lease: 'none',
    ...extra,
  };
}

export function concurrency(extra: Partial<LimitConfig> = {}): LimitConfig {
  return limit({ name: 'in-flight', algorithm: 'concurrency', rates: [], max: 2, ...extra });
}

/** An override without effect, as a template. */
export const OVERRIDE = {
  unlimited: false,
  deny: false,
  rates: undefined,
  burst: undefined,
  max: undefined,
};

export interface FactParts {
  readonly ip?: string;
  readonly method?: string;
  readonly path?: string;
  readonly host?: string;
  readonly route?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly cookies?: Readonly<Record<string, string>>;
  readonly query?: Readonly<Record<string, string>>;
}

export function facts(parts: FactParts = {}): LimitedRequest {
  const own = (
    record: Readonly<Record<string, string>> | undefined,
    name: string,
  ): string | undefined =>
    record !== undefined && Object.hasOwn(record, name) ? record[name] : undefined;
  const path = parts.path ?? '/';
  return {
    method: parts.method ?? 'GET',
    path,
    spellings: normalizePath(path) ?? {
      forward: path,
      match: path,
      decoded: path,
      loose: undefined,
    },
    host: parts.host ?? 'api.example',
    route: parts.route ?? 'route-1',
    clientIp: parts.ip ?? '192.0.2.1',
    peerIp: parts.ip ?? '192.0.2.1',
    isPeerTrusted: true,
    header: (name) => own(parts.headers, name),
    cookie: (name) => own(parts.cookies, name),
    query: (name) => own(parts.query, name),
    paramValues: () => [],
    sentParam: () => undefined,
    queryField: (path) => own(parts.query, path),
    sentValues: ({ kind, name }) => {
      const { headers, cookies, query } = parts;
      const value = own({ header: headers, cookie: cookies, query, body: query }[kind], name);
      return value === undefined ? [] : [value];
    },
    queryValues: (names) => names.flatMap((name) => own(parts.query, name) ?? []),
  };
}

/** The fields of a JSON body, as the gateway reads them. */
export function jsonBody(content: Buffer, paths: readonly string[]): RequestFields | undefined {
  return runAtOnce(
    readFields({ kind: 'json' }, content, {
      isRequired: false,
      paths,
      keyAndConditionPaths: [],
      conditionPaths: paths,
      needsFiles: true,
      signs: UNSEEN_COSTS,
    }),
  );
}

/** A call of an LLM API. */
export function post(set: LimitSet, body: object, path = '/v1/chat/completions'): LimitedRequest {
  const content = Buffer.from(JSON.stringify(body));
  const fields = jsonBody(content, set.body?.paths ?? []);
  return { ...facts({ method: 'POST', path }), body: fields, bodyBytes: content.length };
}

export interface Bench {
  readonly clock: VirtualClock;
  readonly local: MemoryStrategy;
  readonly redis: AsyncStrategy;
  readonly limiter: Limiter;
  readonly compiled: CompiledLimits;
  readonly topKeys: TopKeys;
  readonly set: LimitSet;
  /** Telemetry events, such as `decision per-client local allowed`. */
  readonly events: string[];
  /** Messages with level `error`. */
  readonly logged: string[];
}

/** A limiter with in-memory strategies, and all of `limits` on one route. */
export function bench(limits: readonly LimitConfig[], extra: Partial<LimiterDeps> = {}): Bench {
  const clock = new VirtualClock();
  const local = new MemoryStrategy('local');
  const redis = new AsyncStrategy('redis');
  const events: string[] = [];
  const logged: string[] = [];
  const telemetry: Telemetry = {
    ...silentTelemetry,
    decision: (...args) => void events.push(`decision ${args.join(' ')}`),
    costUnknown: (limit) => void events.push(`cost unknown ${limit}`),
    fallback: (...args) => void events.push(`fallback ${args.join(' ')}`),
    substituteDecided: (limit) => void events.push(`substitute ${limit}`),
    decisionTime: (sharing, seconds) => void events.push(`time ${sharing} ${seconds}`),
  };
  const logger: Logger = {
    debug() {},
    info() {},
    warn() {},
    error: (fields, message) => void logged.push(`${message} ${JSON.stringify(fields)}`),
  };
  const topKeys = new TopKeys(clock);
  const limiter = createLimiter({
    top: topKeys,
    clock,
    telemetry,
    logger,
    errors: new ErrorLog(clock, logger, () => {}),
    strategies: new Map([
      ['local', local],
      ['redis', redis],
    ]),
    headers: 'draft',
    ...extra,
  });
  const compiled = limiter.compile(limits);
  compiled.activate();
  const set = compiled.set(limits);
  return { clock, local, redis, limiter, compiled, topKeys, set, events, logged };
}

/** The value of a header in a flat list. */
export function field(headers: readonly string[], name: string): string | undefined {
  const at = headers.findIndex((text, i) => i % 2 === 0 && text === name);
  return at === -1 ? undefined : headers[at + 1];
}
