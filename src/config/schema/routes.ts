/** The settings of a route: which requests it matches, where they go, and under which limits. */

import { PRIORITIES } from '../../base/vocabulary/limit-options.ts';
import { costSettings } from './cost.ts';
import type { Setting } from './setting.ts';
import {
  flag,
  integer,
  list,
  listOrOne,
  readAs,
  record,
  section,
  size,
  value,
  word,
} from './setting.ts';

const matchSettings = section(
  { default: {} },
  'Conditions for a request. Default: every request matches.',
  {
    host: readAs(
      'hosts',
      listOrOne(
        value('host', { examples: ['api.example.com', '*.example.com'] }, 'A host.'),
        { unset: 'any', examples: ['api.example.com', ['example.com', '*.example.com']] },
        'Host that the route matches, such as `api.example.com`, or a list of hosts. ' +
          '`*.example.com` matches all subdomains of `example.com`. Default: any host.',
      ),
    ),
    path: readAs(
      'pathPatterns',
      listOrOne(
        value('path', { examples: ['/v1/*', '/login', '/users/{id}/orders'] }, 'A path.'),
        { unset: 'any', examples: ['/v1/*', '/users/{id}/orders', ['/login', '/signup']] },
        'Path that the route matches, or a list of paths. `/login` matches that one path. ' +
          '`/v1/*` matches `/v1` and everything below it. `/login*` matches every path that ' +
          'starts with `/login`, such as `/login-api`. In `/users/{id}/orders`, `{id}` matches ' +
          'any one path segment. Default: any path.',
      ),
    ),
    method: readAs(
      'methods',
      listOrOne(
        value('method', { examples: ['GET', 'POST'] }, 'A request method.'),
        { unset: 'any', examples: ['POST', ['GET', 'HEAD']] },
        'Request method that the route matches, or a list of methods. `GET` also matches ' +
          '`HEAD`. Default: any method.',
      ),
    ),
  },
);

const headerChanges = (entry: Setting<string>, whose: string) =>
  section({ unset: 'none', secret: true }, `Changes to the headers of ${whose}.`, {
    set: record(entry, { default: {} }, `Headers to add or replace in ${whose}.`),
    remove: list(
      value('name', {}, 'Name of a header.'),
      { default: [] },
      `Names of headers to remove from ${whose}.`,
    ),
  });

/** Where a route sends its requests. `redirectStatus` is the default status of a redirect. */
const targetSettings = (redirectStatus: 307 | 308) => ({
  upstream: value(
    'reference',
    { unset: 'none' },
    'Name of the upstream to which Sluice forwards the requests.',
  ),
  redirect: section({ unset: 'none' }, 'Redirects clients. Use it instead of upstream.', {
    to: value(
      'location',
      { examples: ['https://example.com', '/new'] },
      'Target of the redirect: a URL, or a path on the same host. If the target has no path, ' +
        'Sluice keeps the request’s path. If it has no query string, Sluice keeps the request’s ' +
        'query string.',
    ),
    status: word(
      [301, 302, 303, 307, 308],
      { default: redirectStatus },
      'Status code of the redirect. With `307` and `308`, the client keeps the request method ' +
        'and body. `301` and `308` are permanent, and browsers remember them.',
    ),
  }),
  respond: section({ unset: 'none', secret: true }, 'Responds without an upstream.', {
    status: integer({ min: 200, max: 599, default: 200 }, 'Status of the response.'),
    body: value(
      'body',
      { unset: 'empty', examples: ['Back in an hour.'] },
      'Body of the response. Default: empty.',
    ),
    contentType: value(
      'fieldValue',
      { default: 'text/plain', examples: ['text/html', 'application/json'] },
      '`Content-Type` of the response body.',
    ),
  }),
});

/** What a route changes in requests and responses. */
const rewriteSettings = {
  replacePrefix: value(
    'prefix',
    { unset: 'none', examples: ['/', '/v2'] },
    'Changes the start of the path before Sluice forwards a request. With `/api/*` in ' +
      '`match.path`, the value `/v2` turns `/api/users` into `/v2/users`. If `match.path` is ' +
      'unset, the value is put in front of the path.',
  ),
  requestHeaders: headerChanges(
    value(
      'fieldTemplate',
      { examples: ['{clientIp}', '{customerTeam}'] },
      'Value of the header. {clientIp}, {host} and {scheme} are replaced by the request’s ' +
        'client IP address, host and scheme. {customerId}, {customerTeam} and {customerPlan} are ' +
        'replaced by the ID, team and plan of the customer, and Sluice then removes the client’s ' +
        'own header of this name on every route.',
    ),
    'requests to the upstream',
  ),
  responseHeaders: headerChanges(
    value('fieldValue', { examples: ['nosniff'] }, 'Value of the header.'),
    'all responses of the route, including errors',
  ),
};

const routeLimitSettings = {
  limit: readAs('name', value('reference', {}, 'Name of a limit.')),
  cost: costSettings({ unset: 'of the limit' }, 'Replaces the `cost` of the limit on this route.'),
};

const otherwiseSettings = section(
  { unset: 'none', oneOf: ['upstream', 'redirect', 'respond'] },
  'What to do with a request that this limit denies, instead of responding with 429. For ' +
    'example, `otherwise: { upstream: fallback }` forwards it to the upstream `fallback`. The ' +
    'request must still pass the other limits of the route.',
  {
    name: value(
      'name',
      { unset: 'default' },
      'Name of the route in metrics and logs. Default: `<route>/<limit>`.',
    ),
    // A denial is temporary. After a 308, search engines would list the target instead of the page.
    ...targetSettings(307),
    ...rewriteSettings,
    limits: list(
      section({ short: 'limit' }, 'A limit, with its cost on this route.', routeLimitSettings),
      { default: [] },
      'Names of the limits that apply in place of the limit that has denied the request.',
    ),
  },
);

/** One entry of `routes`. */
export const routeSettings = section(
  { oneOf: ['upstream', 'redirect', 'respond', 'usage'] },
  'Upstream and limits for some requests. The first matching route applies.',
  {
    name: value(
      'name',
      { unset: 'default' },
      'Name of the route in metrics and logs. Default: `route-1`, `route-2` and so on, by ' +
        'position in the list. Required if there are several routes, and a limit of this route ' +
        'has `route` in its `key`.',
    ),
    match: matchSettings,
    ...targetSettings(308),
    usage: list(
      value('reference', {}, 'Name of a limit.'),
      { unset: 'none', examples: [['monthly']] },
      'Makes the route report quota instead of forwarding requests. Set it to a list of limit ' +
        'names. The JSON response shows how much quota the caller has left under each of these ' +
        'limits.',
    ),
    ...rewriteSettings,
    maxBodyBytes: size(
      { min: 1, unset: 'default', examples: ['1GiB'] },
      'Maximum size of a request body on this route and its alternative routes (`otherwise`). ' +
        'Default: `server.maxBodyBytes`.',
    ),
    requireCustomer: flag(
      { default: false },
      'Responds with 401 unless the client is a customer that you have registered through the ' +
        'admin API.',
    ),
    priority: word(
      PRIORITIES,
      { unset: 'default' },
      'Priority of this route’s requests while they wait for a limit. Default: the priority ' +
        'of the client’s plan, or `normal`.',
    ),
    limits: list(
      section({ short: 'limit' }, 'A limit, with its cost on this route.', {
        ...routeLimitSettings,
        otherwise: otherwiseSettings,
      }),
      { default: [] },
      'Names of the limits that apply to this route. A request passes only if all of these ' +
        'limits allow it. If one limit denies the request, none of them is charged. To change a ' +
        'limit’s cost on this route, write `{ limit: monthly, cost: 10 }`.',
    ),
  },
);
