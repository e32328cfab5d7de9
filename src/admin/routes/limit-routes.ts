/**
 * The routes of the admin API for limits. Operators use them to list the limits, to read and reset
 * the counters of one key, and to explain a request: to see which route, limits and keys it would
 * get. The routes validate and format; the running instance does the work, through `AdminDeps`.
 */

import { isIP } from 'node:net';
import { Type } from 'typebox';
import { reasonOf, SluiceError, StoreError } from '../../base/errors.ts';
import { suggest } from '../../base/text/suggest.ts';
import { formatRate } from '../../base/vocabulary/rates.ts';
import type { Config } from '../../config/config.ts';
import { customersOf, withAlternatives } from '../../config/config.ts';
import { formatPart } from '../../config/keys/key-sources.ts';
import type { Problem } from '../../http/problems/problem-error.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { LimitExplanation as ExplainedLimit } from '../../limiter/deciding/request-decision.ts';
import type { AdminDeps } from '../admin-deps.ts';
import type { AdminApp } from '../admin-server.ts';
import { refuseRecordedKey } from '../bare-values.ts';
import { hasScope, requireScope } from '../guard.ts';
import { problems } from '../openapi-problems.ts';
import { orUnavailable } from '../problems.ts';
import { whyKeyNeedsAll } from '../quota-scope.ts';
import type { LimitSummary } from '../schemas.ts';
import {
  BannedMs,
  BanSchema,
  Counter,
  LimitName,
  LimitSummarySchema,
  ModeSchema,
  OnFailure,
  Override,
  SharingSchema,
} from '../schemas.ts';

/** An error response repeats at most this many characters of an unknown name. */
const MAX_QUOTED_NAME_LENGTH = 100;

const BAN_STAYS = 'the ban stays, because ending it needs the scope "block"';

/** Adds `GET /v1/limits`. */
export function limitRoutes(app: AdminApp, deps: AdminDeps): void {
  app.get(
    '/v1/limits',
    {
      config: { access: 'page', scopes: ['read'] },
      schema: {
        tags: ['limits'],
        operationId: 'listLimits',
        summary: 'List the active limits',
        response: {
          200: Type.Object(
            { limits: Type.Array(LimitSummarySchema) },
            { description: 'In the order of the configuration.' },
          ),
          ...problems(401),
        },
      },
    },
    () => ({ limits: deps.limits() }),
  );
}

/** Returns the 404 for an unknown limit, with a similar name as its hint if there is one. */
export function unknownLimit(name: string, deps: AdminDeps): Problem {
  const names = deps.limits().map((limit) => limit.name);
  const suggestion = suggest(name, names);
  return {
    status: 404,
    detail: `unknown limit ${JSON.stringify(name.slice(0, MAX_QUOTED_NAME_LENGTH))}`,
    hint: suggestion === undefined ? 'GET /v1/limits lists them' : `did you mean ${suggestion}?`,
  };
}

const Params = Type.Object({
  limit: LimitName,
  key: Type.String({
    description:
      'The key as `POST /v1/explain` and `sluice explain` show it, or a plain IP address. ' +
      'Percent-encode the value: for example, write a slash as %2F.',
    minLength: 1,
  }),
});

const KeyQuery = Type.Object({
  exact: Type.Optional(
    Type.Enum(['true', 'false'], {
      description:
        'If `true`, a value that looks like an IP address does not also mean that address.',
    }),
  ),
});

/**
 * Checks a key whose quota or ban a request resets.
 *
 * @throws ProblemError 400 if the key lacks its source, 409 if it means two clients, and 503 if the
 *   store is unavailable
 */
async function refuseUnclearKey(
  limit: string,
  key: string,
  state: 'quota' | 'ban',
  deps: AdminDeps,
): Promise<void> {
  refuseRecordedKey(limit, key, deps);
  if (!(await orUnavailable(deps.keys().isAmbiguous(limit, key, state)))) return;

  throw new ProblemError({
    status: 409,
    detail: 'this means both an IP address and a client with that name; nothing was changed',
    hint: 'write ip= in front of the address, or add ?exact=true for the client with that name',
  });
}

/** Adds the route that ends the ban of a key. */
export function banRoutes(app: AdminApp, deps: AdminDeps): void {
  app.delete(
    '/v1/limits/:limit/keys/:key/ban',
    {
      config: { access: 'page', scopes: ['block'] },
      schema: {
        tags: ['limits'],
        operationId: 'endBan',
        summary: 'End the ban of a key',
        description:
          'If the key is banned, this also resets its rates in this limit, except for budgets ' +
          'and for rates of a day or longer.',
        params: Params,
        querystring: KeyQuery,
        response: {
          200: Type.Object(
            {
              limit: LimitName,
              key: Type.String(),
              wasBanned: Type.Boolean({ description: 'Whether the key had a ban.' }),
            },
            { description: 'The key is not banned.' },
          ),
          ...problems(400, 401, 404, 409, 503),
        },
      },
    },
    async ({ params: { limit, key }, query, by }) => {
      const options = { exact: query.exact === 'true' };
      if (!options.exact) await refuseUnclearKey(limit, key, 'ban', deps);
      const wasBanned = await orUnavailable(deps.keys().endBan(limit, key, options));
      if (wasBanned === undefined) throw new ProblemError(unknownLimit(limit, deps));
      // The log leaves out the key, which may be a credential.
      if (wasBanned) deps.logger.info({ by, limit }, 'ban ended');
      return { limit, key, wasBanned };
    },
  );
}

/** Adds the routes that read and reset the counters at `/v1/limits/:limit/keys/:key`. */
export function keyRoutes(app: AdminApp, deps: AdminDeps): void {
  app.get(
    '/v1/limits/:limit/keys/:key',
    {
      config: { access: 'page', scopes: ['read'] },
      schema: {
        tags: ['limits'],
        operationId: 'peekKey',
        summary: 'Remaining quota of a key',
        description: 'Does not use any quota.',
        params: Params,
        querystring: KeyQuery,
        response: {
          200: Type.Object(
            {
              limit: LimitName,
              key: Type.String(),
              counters: Type.Array(Counter, {
                description: 'One counter for each rate. Empty if the key is unlimited.',
              }),
              override: Type.Optional(Override),
              bannedMs: Type.Optional(BannedMs),
            },
            { description: 'The key’s counters.' },
          ),
          ...problems(400, 401, 404, 503),
        },
      },
    },
    async ({ params: { limit, key }, query }) => {
      const options = { exact: query.exact === 'true' };
      if (!options.exact) refuseRecordedKey(limit, key, deps);
      const customers = customersOf(deps.config());
      const counters = await orUnavailable(deps.keys().peek(limit, key, customers, options));
      if (counters === undefined) throw new ProblemError(unknownLimit(limit, deps));

      const id = deps.recordId(limit, key);
      const override = id && deps.records.read(id);
      const bannedMs = await orUnavailable(deps.keys().remainingBanMs(limit, key, options));
      return {
        limit,
        key,
        counters: [...counters],
        ...(override && { override }),
        ...(bannedMs > 0 && { bannedMs }),
      };
    },
  );

  app.delete(
    '/v1/limits/:limit/keys/:key',
    {
      config: { access: 'page', scopes: ['quotas'] },
      schema: {
        tags: ['limits'],
        operationId: 'resetKey',
        summary: 'Reset the counters of a key',
        description:
          'Also ends the ban of the key, if the token has the scope `block`. A key that is ' +
          'denied, or that clients share, needs the scope `all`.',
        params: Params,
        querystring: KeyQuery,
        response: {
          200: Type.Object(
            {
              limit: LimitName,
              key: Type.String(),
              existed: Type.Boolean({ description: 'Whether there was a counter.' }),
              bannedMs: Type.Optional(BannedMs),
              warning: Type.Optional(Type.String({ description: 'Says why a ban stays.' })),
            },
            { description: 'The key has its full quota again. With `bannedMs`, its ban stays.' },
          ),
          ...problems(400, 401, 404, 409, 503),
        },
      },
    },
    async (request) => {
      const { params, query, by } = request;
      const { limit, key } = params;
      const options = { exact: query.exact === 'true' };
      if (!options.exact) await refuseUnclearKey(limit, key, 'quota', deps);
      if (!hasScope(request, ['all'])) {
        // A reset lifts no denial, so it passes even if the latest records are unavailable.
        await deps.records.catchUp();
        const reason = whyKeyNeedsAll(limit, key, deps, options);
        if (reason !== undefined) requireScope(request, ['all'], deps.logger, reason);
      }

      const keepsBan = !hasScope(request, ['block']);
      const existed = await orUnavailable(deps.keys().reset(limit, key, { ...options, keepsBan }));
      if (existed === undefined) throw new ProblemError(unknownLimit(limit, deps));
      // Without the key, which may be a credential.
      deps.logger.info({ by, limit, existed }, 'key reset');
      if (!keepsBan) return { limit, key, existed };

      const bannedMs = await orUnavailable(deps.keys().remainingBanMs(limit, key, options));
      return { limit, key, existed, ...(bannedMs > 0 && { bannedMs, warning: BAN_STAYS }) };
    },
  );
}

const Request = Type.Object(
  {
    method: Type.Optional(
      Type.String({ description: 'Default GET.', pattern: '^[A-Za-z-]{1,32}$' }),
    ),
    url: Type.String({
      description: 'Absolute: http://api.example.com/v1/orders?page=2',
      maxLength: 8192,
    }),
    headers: Type.Optional(Type.Record(Type.String(), Type.String())),
    clientIp: Type.Optional(
      Type.String({ description: 'Address of the client. Default 127.0.0.1.', maxLength: 64 }),
    ),
  },
  { additionalProperties: false },
);

const Priority = Type.Union([Type.Literal('high'), Type.Literal('normal'), Type.Literal('low')]);

const LimitExplanation = Type.Object({
  limit: Type.String(),
  applies: Type.Boolean(),
  reason: Type.Optional(Type.String({ description: 'Why the limit does not apply.' })),
  key: Type.Optional(
    Type.String({
      description: 'The key to use in `/v1/limits/{limit}/keys/{key}`, before percent-encoding.',
    }),
  ),
  name: Type.Optional(
    Type.String({
      description: 'The name that `/v1/top` shows for the key, according to the `showKey` setting.',
    }),
  ),
  cost: Type.Optional(Type.Number({ description: 'Omitted if the cost depends on the response.' })),
  override: Type.Optional(Type.String({ description: 'Pattern of the override that applies.' })),
  policies: Type.Array(Type.String()),
  sharing: SharingSchema,
  mode: ModeSchema,
  onFailure: OnFailure,
  counters: Type.Array(Type.String(), { description: 'Names of the counters in the store.' }),
  quota: Type.Optional(
    Type.Array(Counter, {
      description: 'The state of the counters of the key. Omitted if the store is unreachable.',
    }),
  ),
  waitMs: Type.Optional(Type.Number({ description: 'Longest time that the request would wait.' })),
  ban: Type.Optional(BanSchema),
  bannedMs: Type.Optional(BannedMs),
  follow: Type.Optional(
    Type.Boolean({ description: 'Whether a 429 from the upstream pauses the key.' }),
  ),
  pausedMs: Type.Optional(
    Type.Number({ description: 'The milliseconds until the key is no longer paused.' }),
  ),
  slowedRate: Type.Optional(
    Type.String({ description: 'The reduced rate that applies to the key after recent pauses.' }),
  ),
  otherwise: Type.Optional(Type.String({ description: 'Where a denied request goes instead.' })),
  fairClient: Type.Optional(
    Type.String({
      description: 'The client that the request belongs to for fair queuing (the `fair` setting).',
    }),
  ),
  priority: Type.Optional(Priority),
});

const Explanation = Type.Object(
  {
    method: Type.String(),
    host: Type.String(),
    path: Type.String({ description: 'Normalized.' }),
    clientIp: Type.String(),
    route: Type.Optional(Type.String({ description: 'Omitted if no route matches.' })),
    priority: Type.Optional(Priority),
    upstream: Type.Optional(Type.String()),
    response: Type.Optional(
      Type.String({
        description:
          'The response that Sluice sends itself: its status, and the redirect target or the ' +
          'reason.',
      }),
    ),
    limits: Type.Array(LimitExplanation),
  },
  { description: 'Route, limits and keys.' },
);

/** Adds `POST /v1/explain`, which charges no counter. */
export function explainRoutes(app: AdminApp, deps: AdminDeps): void {
  app.post(
    '/v1/explain',
    {
      config: { access: 'page', scopes: ['read'] },
      schema: {
        tags: ['limits'],
        operationId: 'explain',
        summary: 'Explain which route and limits apply to a request',
        description: 'Does not use any quota.',
        body: Request,
        response: { 200: Explanation, ...problems(400, 401, 413, 415) },
      },
    },
    async ({ body }) => {
      if (body.clientIp !== undefined && isIP(body.clientIp) === 0) {
        throw new ProblemError({
          status: 400,
          detail: 'clientIp is not an IP address',
          hint: 'for example 192.0.2.7',
        });
      }
      if (!/^https?:\/\//i.test(body.url) || !URL.canParse(body.url)) {
        throw new ProblemError({
          status: 400,
          detail: 'url is not an absolute http URL',
          hint: 'for example http://api.example.com/v1/orders',
        });
      }

      const headers: Record<string, string> = {};
      for (const [name, value] of Object.entries(body.headers ?? {})) {
        headers[name.toLowerCase()] = value;
      }

      try {
        const explanation = await deps.explain({
          method: (body.method ?? 'GET').toUpperCase(),
          url: body.url,
          headers,
          clientIp: body.clientIp,
        });
        const limits = await Promise.all(
          explanation.limits.map((each) => withState(each, explanation.clientIp, deps)),
        );
        return { ...explanation, limits };
      } catch (error) {
        if (error instanceof SluiceError && error.code === 'SLUICE_USAGE') {
          throw new ProblemError({ status: 400, detail: reasonOf(error) });
        }
        throw error;
      }
    },
  );
}

/** Adds the quota and the ban of the key. During an outage, they are left out. */
async function withState(explained: ExplainedLimit, address: string, { keys, config }: AdminDeps) {
  const { limit, key, applies } = explained;
  if (key === undefined) return explained;

  try {
    const [quota, bannedMs] = await Promise.all([
      applies
        ? keys().peek(limit, key, customersOf(config()), { exact: true, address })
        : undefined,
      keys().remainingBanMs(limit, key, { exact: true }),
    ]);
    return { ...explained, ...(quota && { quota }), ...(bannedMs > 0 && { bannedMs }) };
  } catch (error) {
    if (error instanceof StoreError) return explained;
    throw error;
  }
}

/** Returns what `GET /v1/limits` lists: each limit, with the names of the routes that use it. */
export function summarizeLimits(config: Config): LimitSummary[] {
  const routes = new Map<string, string[]>();
  for (const name of config.limits.keys()) routes.set(name, []);
  for (const route of withAlternatives(config.routes)) {
    for (const limit of route.limits) routes.get(limit.name)?.push(route.name);
  }

  return [...config.limits.values()].map((limit) => ({
    name: limit.name,
    key: limit.key.map(formatPart),
    ...(limit.ipv4Prefix !== undefined && { ipv4Prefix: limit.ipv4Prefix }),
    ...(limit.ownIpv6Prefix !== undefined && { ipv6Prefix: limit.ownIpv6Prefix }),
    rates: limit.rates.map(formatRate),
    ...(limit.burst !== undefined && { burst: limit.burst }),
    ...(limit.algorithm === 'concurrency' && { max: limit.max }),
    algorithm: limit.algorithm,
    sharing: limit.sharing,
    mode: limit.mode,
    onFailure: limit.onFailure,
    ...(limit.waitMs > 0 && { waitMs: limit.waitMs }),
    ...(limit.ban && { ban: { forMs: limit.ban.forMs, after: limit.ban.after } }),
    ...(limit.follow && { follow: true }),
    ...(limit.fair && { fair: limit.fair.map(formatPart) }),
    ...(limit.plans.size > 0 && { planCount: limit.plans.size }),
    overrideCount: limit.overrides.length,
    routes: routes.get(limit.name) ?? [],
  }));
}
