/** The TypeBox schemas and OpenAPI fragments that several routes of the admin API share. */
import type { FastifyTypeProvider } from 'fastify';
import type { Static, TSchema } from 'typebox';
import { Type } from 'typebox';
import type { AlgorithmName } from '../algorithms/registry.ts';
import { ALGORITHM_NAMES } from '../algorithms/registry.ts';
import type { SharingName } from '../base/vocabulary/sharings.ts';
import { SHARING_NAMES } from '../base/vocabulary/sharings.ts';

/**
 * Derives the types of handlers from their TypeBox schemas, except for responses, which tests
 * check.
 */
export interface TypeBoxProvider extends FastifyTypeProvider {
  validator: this['schema'] extends TSchema ? Static<this['schema']> : unknown;
  serializer: unknown;
}

/** Describes a response that has another media type than JSON. */
export function content(description: string, mediaType: string, schema: TSchema) {
  return { description, content: { [mediaType]: { schema } } };
}

/** Serializes a text without the quotes of JSON. */
export function asIs(body: unknown): string {
  return String(body);
}

/** The name of a limit, in a path, a query or a response. */
export const LimitName = Type.String({ description: 'Name of a limit.', maxLength: 512 });
/** The strategy by which instances share the counters of a limit. */
export const SharingSchema = Type.Unsafe<SharingName>(
  Type.Union(SHARING_NAMES.map((name) => Type.Literal(name))),
);
/** Whether a limit denies requests, or only reports what it would deny. */
export const ModeSchema = Type.Union([Type.Literal('enforce'), Type.Literal('shadow')]);
/** What a limit does while its shared counters are unreachable. */
export const OnFailure = Type.Union([
  Type.Literal('allow'),
  Type.Literal('deny'),
  Type.Literal('local'),
]);
const Algorithm = Type.Unsafe<AlgorithmName>(
  Type.Union(ALGORITHM_NAMES.map((name) => Type.Literal(name))),
);

/** The median and the 99th percentile of a duration, in seconds. */
export const Quantiles = Type.Object(
  { p50: Type.Number(), p99: Type.Number() },
  { description: 'In seconds, estimated from a histogram. Omitted if nothing was measured.' },
);

/** The setting `ban` of a limit. */
export const BanSchema = Type.Object({
  forMs: Type.Number({ description: 'Duration of a ban.' }),
  after: Type.Integer({ description: 'How many denials within the window start a ban.' }),
});

/** The schema of a limit in `GET /v1/limits` and in a snapshot. */
export const LimitSummarySchema = Type.Object({
  name: LimitName,
  key: Type.Array(Type.String(), {
    description:
      'The parts of the key. A part such as `a|b` uses the first source that is present.',
  }),
  ipv4Prefix: Type.Optional(
    Type.Integer({ description: 'Present only if the limit sets this prefix length.' }),
  ),
  ipv6Prefix: Type.Optional(
    Type.Integer({ description: 'Present only if the limit sets this prefix length.' }),
  ),
  rates: Type.Array(Type.String(), {
    description: 'The rates, such as `100/1m`. All rates apply. Empty for a concurrency limit.',
  }),
  burst: Type.Optional(
    Type.Integer({ description: 'The size of a token bucket. Present only if the limit sets it.' }),
  ),
  max: Type.Optional(
    Type.Integer({
      description:
        'The maximum number of requests in flight. Present only for a concurrency limit.',
    }),
  ),
  algorithm: Algorithm,
  sharing: SharingSchema,
  mode: ModeSchema,
  onFailure: OnFailure,
  waitMs: Type.Optional(Type.Number({ description: 'Longest time that a request waits.' })),
  ban: Type.Optional(BanSchema),
  follow: Type.Optional(
    Type.Boolean({ description: 'Whether a 429 from the upstream pauses the key.' }),
  ),
  fair: Type.Optional(
    Type.Array(Type.String(), {
      description: 'What identifies a client for fair queuing, in the same notation as `key`.',
    }),
  ),
  planCount: Type.Optional(
    Type.Integer({ description: 'The number of plans, if the limit has any.' }),
  ),
  overrideCount: Type.Integer({ description: 'Number of overrides in the configuration file.' }),
  routes: Type.Array(Type.String(), { description: 'The routes that use this limit.' }),
});

/** The settings of a limit, as the admin API shows them. */
export type LimitSummary = Static<typeof LimitSummarySchema>;

const Count = Type.Optional(Type.Integer({ minimum: 1 }));
const Flag = Type.Optional(Type.Boolean());

/** The time at which a record ends by itself. */
export const Expires = Type.Optional(Type.String({ format: 'date-time' }));

/** The schema of the record that gives one key of a limit other numbers. */
export const Override = Type.Object(
  {
    rate: Type.Optional(Type.Union([Type.String(), Type.Array(Type.String())])),
    burst: Count,
    max: Count,
    unlimited: Flag,
    deny: Flag,
    unlessInFile: Type.Optional(
      Type.Boolean({
        description:
          'If `true`, requests that match an override in the configuration file keep that ' +
          'override, unless it is a final `*`.',
      }),
    ),
    expires: Expires,
  },
  { additionalProperties: false },
);

/** One counter of a key. */
export const Counter = Type.Object({
  policy: Type.Optional(Type.String({ description: '100/1m sliding-window' })),
  limit: Type.Optional(
    Type.Number({
      description: 'The units allowed per window, or in flight for a concurrency limit.',
    }),
  ),
  capacity: Type.Optional(
    Type.Number({
      description:
        'The units of the full quota: the `burst` of a token bucket, and otherwise `limit`.',
    }),
  ),
  remaining: Type.Optional(Type.Number({ description: 'The units of `capacity` that are left.' })),
  used: Type.Optional(
    Type.Number({
      description:
        'The units that the key has used, assuming that it has the largest plan. This field ' +
        'replaces `policy`, `limit`, `capacity` and `remaining` if Sluice cannot determine the ' +
        'plan from the key alone.',
    }),
  ),
  reserved: Type.Optional(
    Type.Number({
      description:
        'The part of `remaining` that requests in progress have reserved. Absent if there is ' +
        'none, or if the rate subtracts its reservations from `remaining`.',
    }),
  ),
  window: Type.Optional(
    Type.String({
      description: 'The window of `used`, such as `1mo`. Absent for units in flight.',
    }),
  ),
  currency: Type.Optional(
    Type.Literal('USD', { description: 'Present only if `used` is in millionths of a dollar.' }),
  ),
  resetMs: Type.Number({
    description:
      'The milliseconds until the full quota is available again, if the key uses no more units.',
  }),
  present: Type.Boolean({
    description:
      'False if the key has no counter, because the key was never used or its counter has ' +
      'expired.',
  }),
});

/** The rest of a ban. */
export const BannedMs = Type.Number({
  description: 'The milliseconds until the ban of the key ends. Reported even in shadow mode.',
});
