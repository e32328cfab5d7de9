/** The settings of a limit, with its conditions, plans, overrides and response. */

import { MIN_PERMIT_TTL_MS } from '../../algorithms/concurrency.ts';
import { ALGORITHM_NAMES, ALGORITHMS } from '../../algorithms/registry.ts';
import { PRIORITIES, UNMETERED } from '../../core/vocabulary/limit-options.ts';
import { SHARING_NAMES } from '../../core/vocabulary/sharings.ts';
import { SOURCE_NOTATIONS } from '../key-sources.ts';
import {
  duration,
  flag,
  integer,
  list,
  listOrOne,
  named,
  orFile,
  readAs,
  record,
  recordBy,
  section,
  value,
  word,
} from '../setting.ts';
import { costSettings } from './cost.ts';

/** What an override or a plan replaces. */
const numberSettings = {
  rate: readAs(
    'rates',
    listOrOne(
      value('rate', { examples: ['100/1m'] }, 'count/window'),
      { unset: 'of the limit', examples: ['100/1m', ['10/1s', '1000/1h']] },
      'Replaces the `rate` of the limit for these clients.',
    ),
  ),
  burst: integer({ min: 1, unset: 'of the limit' }, '`token-bucket`: replaces `burst`.'),
  max: integer({ min: 1, unset: 'of the limit' }, '`concurrency`: replaces `max`.'),
  unlimited: flag({ default: false }, 'Exempts these clients from the limit.'),
  deny: flag({ default: false }, 'Blocks these clients with a 403.'),
};

const overrideSettings = section({}, 'Replaces the numbers of the limit for some keys.', {
  key: value(
    'glob',
    { examples: ['partner-*', '10.0.0.0/8'] },
    'Key, pattern with `*`, or CIDR range. The first match applies.',
  ),
  ...numberSettings,
});

const conditionPatterns = listOrOne(
  orFile(
    value('glob', { examples: ['*bot*', '10.0.0.0/8'] }, 'Value, pattern with `*`, or CIDR range.'),
  ),
  {},
  'Patterns for this part of a key, of which one must match. `"*"`: the part is present. ' +
    '`ip` also takes `{ file: PATH }`.',
);

const conditionMap = recordBy(
  'conditionField',
  conditionPatterns,
  {},
  'Fields of a request with their patterns. A request must match all fields.',
);

const responseSettings = section(
  { unset: 'default', secret: true },
  '429 response of this limit. If several limits deny a request, the first one applies.',
  {
    status: value('denialStatus', { default: 429 }, 'Status of the response: 400 to 499, or 503.'),
    contentType: value(
      'fieldValue',
      { default: 'application/json', examples: ['application/json', 'text/plain'] },
      'Media type of the body.',
    ),
    body: value(
      'body',
      { unset: 'default', examples: ['{"error": "rate_limited", "retry_after": {retryAfter}}'] },
      'Body of 429 responses. `{retryAfter}` is replaced by the seconds to wait. ' +
        'Default: problem details, or an HTML page for browsers.',
    ),
    headers: record(
      value('fieldValue', {}, 'Value of the header.'),
      { default: {} },
      'Additional headers of 429 responses, by name.',
    ),
  },
);

const planSettings = section(
  {},
  'Replaces the numbers of the limit for customers with this plan.',
  {
    ...numberSettings,
    priority: word(
      PRIORITIES,
      { unset: 'normal' },
      'Priority of these clients’ requests while they wait for a limit. The `priority` of a ' +
        'route takes precedence. Default: `normal`.',
    ),
  },
);

/** A request that waits holds a connection. Hardly any client waits longer than an hour. */
export const MAX_WAIT_MS = 3_600_000;

/** The settings of one limit. */
export const limitSettings = section({}, 'A named limit: a rate for each key.', {
  key: listOrOne(
    value(
      'keyPart',
      { examples: ['ip', 'header:x-api-key', 'header:x-api-key|ip'] },
      `${SOURCE_NOTATIONS.join(', ')}; a|b: the first one present.`,
    ),
    { default: [], examples: ['ip', ['header:x-tenant', 'route']] },
    'What the limit counts by, such as `ip` or `header:x-api-key`. With a list, each ' +
      'combination of values has its own counter. Required, except for `deny` without `ban`.',
  ),
  match: listOrOne(
    conditionMap,
    { default: [], secret: true, examples: [{ 'header:user-agent': ['*bot*', 'python-*'] }] },
    'Applies the limit only to some requests. For example, `match: { method: POST }` limits ' +
      'only POST requests. A request must match all fields of a map, and any entry of a list. ' +
      'Case is ignored.',
  ),
  except: listOrOne(
    conditionMap,
    { default: [], secret: true, examples: [{ ip: ['10.0.0.0/8'] }] },
    'Exempts some requests from the limit. For example, `except: { ip: 10.0.0.0/8 }` exempts ' +
      'that network. A request must match all fields of a map, and any entry of a list. Case ' +
      'matters.',
  ),
  rate: readAs(
    'rates',
    listOrOne(
      value('rate', { examples: ['100/1m'] }, 'count/window'),
      { unset: 'none', examples: ['100/1m', ['10/1s', '1000/1h']] },
      'Units per window, such as `100/1m`. If there are several rates, all apply. ' +
        'Required, except for `concurrency` and `deny`.',
    ),
  ),
  deny: flag(
    { default: false },
    'In place of `rate`: refuses every request to which the limit applies with a 403, also ' +
      'those of exempt clients.',
  ),
  algorithm: word(
    ALGORITHM_NAMES,
    { default: 'sliding-window' },
    ALGORITHM_NAMES.map((name) => `\`${name}\`: ${ALGORITHMS[name].summary}.`).join(' '),
  ),
  burst: integer(
    { min: 1, unset: 'default' },
    '`token-bucket`: maximum number of units at once. Default: the number in the ' +
      'rate, such as 100 for `100/1m`. Not allowed with several rates.',
  ),
  max: integer(
    { min: 1, unset: 'none', examples: [10] },
    '`concurrency`: maximum number of requests in progress per key. Required for this ' +
      'algorithm.',
  ),
  leaseTime: readAs(
    'permitTtlMs',
    duration(
      { min: MIN_PERMIT_TTL_MS, default: '30s' },
      '`concurrency`: time until the requests of a crashed instance stop counting as in ' +
        'progress.',
    ),
  ),
  sharing: word(
    SHARING_NAMES,
    { unset: 'default' },
    'How instances agree on the count. Default: `redis` if there is a `redis` block, ' +
      '`random-leaders` if there are only `peers`, otherwise `local`.',
  ),
  lease: word(
    ['none', 'auto'],
    { default: 'none' },
    'With `auto`, an instance takes a part of a busy key’s quota in advance, and then decides ' +
      'on the next requests in memory. Requires the sharing `redis`, `leader` or ' +
      '`random-leaders`, and the algorithm `sliding-window` or `fixed-window`.',
  ),
  onFailure: word(
    ['local', 'allow', 'deny'],
    { default: 'local' },
    'What happens to requests while Redis or other instances are unreachable. With `local`, ' +
      'each instance counts in memory and enforces its share of the limit.',
  ),
  mode: word(
    ['enforce', 'shadow'],
    { default: 'enforce' },
    'With `shadow`, the limit counts requests and reports those that it would deny. It never ' +
      'throttles them, and sends no headers.',
  ),
  whenMissing: word(
    ['skip', 'deny'],
    { default: 'skip' },
    'What happens to a request that lacks the key, such as one without an API key: `skip` ' +
      'ignores the limit, and `deny` responds with 429.',
  ),
  showKey: listOrOne(
    value('keyPart', { examples: ['header:x-tenant', 'body:model'] }, 'A source in the key.'),
    { unset: 'none', examples: ['header:x-tenant'] },
    'Parts of `key` that are not secret, such as `header:x-tenant`. The lists of the busiest ' +
      'keys and the log of denials show their values.',
  ),
  ipv4Prefix: integer(
    { min: 8, max: 32, unset: 'default', examples: [24] },
    'Prefix length by which this limit groups IPv4 addresses. With `24`, all addresses of a ' +
      '/24 network share one counter. Default: the full IP address.',
  ),
  ipv6Prefix: readAs(
    'ownIpv6Prefix',
    integer(
      { min: 16, max: 128, unset: 'default', examples: [48] },
      'Prefix length by which this limit groups IPv6 addresses. With `48`, all addresses of a ' +
        '/48 network share one counter. Default: the top-level `ipv6Prefix`.',
    ),
  ),
  wait: duration(
    { min: 0, max: MAX_WAIT_MS, default: 0, examples: ['10s'] },
    'Longest time that a request waits for the limit before it is denied.',
  ),
  ban: section(
    { unset: 'none', short: 'for', examples: ['10m'] },
    'Shuts a key out of every route with this limit for some time, after the limit has denied ' +
      'it. The ban also applies outside `match`, but not within `except`.',
    {
      for: duration({ min: 1_000, examples: ['10m'] }, 'Duration of a ban.'),
      after: integer(
        { min: 1, max: 1_000_000, default: 1 },
        'Number of denials within a minute that start a ban. Each process ' +
          'counts its own denials.',
      ),
    },
  ),
  follow: flag(
    { default: false },
    'Whether the limit backs off when the upstream responds with 429. Sluice then pauses the ' +
      'requests with that key for the time in `Retry-After` (at most 60 seconds), or for a ' +
      'second without that header. With `wait`, it also sends more slowly for a while after the ' +
      'pause.',
  ),
  fair: listOrOne(
    value(
      'keyPartOrNone',
      { examples: ['ip', 'header:x-api-key', 'none'] },
      'A part of a key, or none.',
    ),
    { unset: 'none', examples: ['ip', 'none'] },
    'Divides the limit equally among the clients whose requests wait. The value says what ' +
      'identifies a client, and is written like `key`, such as `ip`. With `none`, requests pass ' +
      'in order of arrival. Requires `wait`.',
  ),
  cost: costSettings(
    { default: 1 },
    'Units that a request uses: a number, `llm-tokens`, `llm-price`, `bytes`, ' +
      '`header:<name>`, `body:<field>`, or `{ request: …, response: … }`.',
  ),
  reserve: word(
    ['auto', 'max', 0],
    { default: 'auto' },
    'What Sluice charges for a request until its cost is known: an estimate (`auto`), ' +
      'the maximum (`max`) or nothing (`0`).',
  ),
  allowUnmetered: listOrOne(
    word(UNMETERED, {}, 'A kind of request whose tokens cannot be counted.'),
    { unset: 'none', examples: [['batches']] },
    'Kinds of calls to LLM APIs that pass although their tokens cannot be counted. ' +
      'Calls of the kinds that are not listed get a 400.',
  ),
  charge: section({ unset: 'all' }, 'Which requests are charged. Default: all.', {
    status: listOrOne(
      value('statusRange', { examples: [401, '5xx'] }, 'A status, or a class such as 5xx.'),
      { examples: [[401, 403]] },
      'Counts a request only if its response has this status, such as `401` or `5xx`.',
    ),
  }),
  plan: value(
    'keyPart',
    { unset: 'none', examples: ['jwt:plan', 'header:x-plan'] },
    'Where Sluice reads the name of a client’s plan: `jwt:<claim>`, or `header:<name>` from a ' +
      'trusted proxy. If the claim names several plans, the one that comes first in `plans` ' +
      'applies. A plan that you set for the customer through the admin API takes precedence. ' +
      'Default: the same as in the other limits.',
  ),
  plans: named(
    planSettings,
    { default: {} },
    'Numbers by plan. Without one of these plans, those of the limit apply.',
  ),
  calendar: section(
    { unset: 'off' },
    'Windows of 1d, 1w and 1mo follow the calendar. Default: only 1mo does.',
    {
      timeZone: value(
        'timeZone',
        { default: 'UTC', examples: ['Europe/Berlin'] },
        'Time zone of the calendar. If `calendar` is set, windows of `1d` and `1w` follow ' +
          'the calendar. `1mo` always does.',
      ),
      firstDay: integer(
        { min: 1, max: 31, default: 1 },
        'Day on which a window of `1mo` begins. In a shorter month, the window begins on ' +
          'the last day.',
      ),
    },
  ),
  overrides: list(
    overrideSettings,
    { default: [], secret: true },
    'Replaces the numbers for some keys. The first matching pattern applies.',
  ),
  response: responseSettings,
});
