/** The response of `POST /v1/search`, which `sluice quota` and the dashboard display. */
import type { Static } from 'typebox';
import { Type } from 'typebox';
import { BannedMs, Counter, Expires, LimitName, Override } from '../../admin/schemas.ts';
import { DENIAL_RETENTION_HOURS } from '../../base/vocabulary/denials.ts';
import { LastUseSchema } from '../customers/last-use-schema.ts';
import { RotationState } from '../rotation/rotation-schema.ts';

/** A search returns at most this many clients. */
export const MAX_MATCHES = 20;

const Flag = (description: string) => Type.Optional(Type.Literal(true, { description }));

const Quota = Type.Object({
  limit: LimitName,
  key: Type.String({
    description: 'The key for `/v1/limits/{limit}/keys/{key}?exact=true`. Credentials are hashed.',
  }),
  sharedBy: Type.Optional(
    Type.Enum(['team', 'network'], { description: 'The group whose members share the quota.' }),
  ),
  origin: Type.Enum(['limit', 'plan', 'override', 'record', 'unknown'], {
    description:
      'Where the rates come from. An `override` is in the configuration file, and a `record` is ' +
      'an override from the admin API. `unknown` means that only a request can reveal the rates.',
  }),
  plan: Type.Optional(Type.String({ description: 'The plan that applies in this limit.' })),
  override: Type.Optional(
    Type.Object(Override.properties, { description: 'The override from the admin API.' }),
  ),
  overridePath: Type.String({ description: 'The path at which to set or delete that override.' }),
  refusal: Type.Optional(
    Type.String({ description: 'Why the key should not get an override that ends at `until`.' }),
  ),
  warning: Type.Optional(
    Type.String({ description: 'Present if an override in the configuration file may apply.' }),
  ),
  denied: Flag('The key has no quota, because the limit or an override sets `deny`.'),
  hasBreakdown: Flag('The usage list of the limit can split `key` by day, plan and customer.'),
  counters: Type.Array(Counter, { description: 'Empty if the key is unlimited or denied.' }),
  bannedMs: Type.Optional(BannedMs),
});

const Skipped = Type.Object({
  limit: LimitName,
  reason: Type.String({ description: 'Why the quota in this limit is not shown.' }),
});

const Denials = Type.Object({
  limit: LimitName,
  count: Type.Integer({
    description: 'The denied requests from `firstAt` to `lastAt`. The number can be too low.',
  }),
  firstAt: Type.String({ format: 'date-time', description: 'The time of the first denial.' }),
  lastAt: Type.String({ format: 'date-time', description: 'The time of the last denial.' }),
  lastAddress: Type.String({ description: 'The IP address of the request that was denied last.' }),
});

const Block = Type.Object({
  client: Type.String({ description: 'Whom the block names, as `GET /v1/blocked` lists it.' }),
  label: Type.Optional(Type.String()),
  reason: Type.Optional(Type.String()),
  expires: Expires,
  source: Type.Optional(Type.Literal('file', { description: 'The block is in a file.' })),
  wide: Flag('To change this block, a token needs the scope `all`.'),
});

const Match = Type.Object({
  client: Type.String({
    description: 'The ID of the client, or a key with several parts. Credentials are hashed.',
  }),
  matchedBy: Type.Enum(['label', 'partOfLabel', 'value', 'hash', 'address']),
  customer: Type.Optional(
    Type.Object({
      label: Type.Optional(Type.String()),
      plan: Type.Optional(Type.String()),
      team: Type.Optional(Type.String()),
      firstDay: Type.Optional(Type.Integer()),
      expires: Expires,
    }),
  ),
  team: Type.Optional(
    Type.Object(
      {
        label: Type.Optional(Type.String()),
        plan: Type.Optional(
          Type.String({ description: 'The plan of the customers that name none of their own.' }),
        ),
        firstDay: Type.Optional(Type.Integer()),
        blocked: Flag('All keys of the team are blocked.'),
      },
      { description: 'The team that matches, or the team of the customer that matches.' },
    ),
  ),
  teamName: Type.Optional(
    Type.String({ description: 'If the match is a team, its name without the escapes of an ID.' }),
  ),
  hasUnknownPlan: Flag('No limit has the plan of the client, so it gets the default rates.'),
  blocked: Flag('The client is blocked on all routes, alone or with its network, team or new key.'),
  blocks: Type.Optional(Type.Array(Block, { description: 'The blocks behind `blocked`.' })),
  rotation: RotationState,
  oldKeys: Type.Optional(
    Type.Array(Type.String(), {
      description: 'The IDs of the keys that this key has replaced, and that still work.',
    }),
  ),
  exempt: Flag('The client is exempt from all limits.'),
  ...LastUseSchema.properties,
  denials: Type.Optional(
    Type.Array(Denials, {
      description:
        `The limits that have denied the customer in the last ${DENIAL_RETENTION_HOURS} hours ` +
        'on any instance, the latest first. The field `limit` of the search does not restrict it.',
    }),
  ),
  denialsUnknown: Type.Optional(
    Type.String({ description: 'Why `denials` is missing, although `quotas` is present.' }),
  ),
  quotas: Type.Optional(
    Type.Array(Quota, { description: 'Omitted if the client is one of several with this label.' }),
  ),
  skipped: Type.Optional(Type.Array(Skipped)),
});

/** The schema of the response. */
export const SearchResultSchema = Type.Object(
  {
    matches: Type.Array(Match, {
      description: `At most ${MAX_MATCHES} clients. Matches by a part of a label come last.`,
    }),
    truncated: Type.Boolean({ description: 'Whether more clients match.' }),
    selected: Type.Optional(
      Type.Object(Match.properties, {
        description:
          'The one client that the text certainly means. It is not among the matches if it is ' +
          'named by its IP address or ID, and is unknown.',
      }),
    ),
    reason: Type.Optional(Type.String({ description: 'Why no client is selected.' })),
    named: Type.Optional(
      Type.Object(
        {
          client: Type.String({ description: 'The ID of the client. Credentials are hashed.' }),
          refusal: Type.Optional(
            Type.String({
              description:
                'Present if the text is a key with several parts or a shortened hash. ' +
                'Explains why it cannot be blocked or exempted.',
            }),
          ),
        },
        {
          description:
            'Present if the text is an IP address or `source=value`, even an unknown one.',
        },
      ),
    ),
    unavailable: Type.Array(LimitName, {
      description: 'The limits whose store is unreachable. Their counters were not searched.',
    }),
    fallback: Type.Optional(
      Type.String({
        description:
          'Present if this instance currently decides on a key in the result without its ' +
          'counters in Redis. Names the limits and the cause. Other instances are not asked.',
      }),
    ),
    lacksRecords: Flag('The instance has not received the records yet, so it may miss customers.'),
  },
  { description: 'The clients that match. The list is empty if none does.' },
);

/** The result of a search. */
export type SearchResult = Static<typeof SearchResultSchema>;
/** A client that a search has found. */
export type SearchMatch = Static<typeof Match>;
/** A block that shuts out a client. */
export type ClientBlock = Static<typeof Block>;
/** The state of a client in one limit. */
export type ClientQuota = Static<typeof Quota>;
/** A limit in which the state of a client is not known. */
export type SkippedLimit = Static<typeof Skipped>;
