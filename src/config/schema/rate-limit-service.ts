/** The settings of the service that answers the rate limit requests of Envoy. */

import { flag, list, section, value, word } from './setting.ts';
import { listenerTlsSettings, tlsSettings } from './tls.ts';

/** The `rateLimitService` block. */
export const rateLimitServiceSettings = section(
  { unset: 'off', oneOf: ['config', 'xds'] },
  'Answers Envoy’s rate limit requests, like envoyproxy/ratelimit. Requires the redis block.',
  {
    listen: value(
      'listener',
      {
        default: '127.0.0.1:8081',
        reload: 'restart',
        examples: ['0.0.0.0:8081', 'unix:/run/ratelimit.sock'],
      },
      'Address on which Sluice serves gRPC, and the HTTP endpoints `/json`, `/healthcheck` and ' +
        '`/rlconfig`. It can also be a Unix socket, such as `unix:/run/ratelimit.sock`.',
    ),
    http: list(
      value('address', {}, 'host:port'),
      { default: [], reload: 'restart' },
      'Additional addresses that serve the same endpoints as `rateLimitService.listen`, but ' +
        'without TLS.',
    ),
    tls: section({ unset: 'off' }, 'TLS for listen.', {
      certificates: listenerTlsSettings.settings.certificates,
      clientCa: listenerTlsSettings.settings.clientCa,
    }),
    config: value(
      'file',
      { unset: 'none' },
      'Directory with the limits, in the file format of `envoyproxy/ratelimit`. Changes ' +
        'apply without a reload.',
    ),
    xds: section(
      { unset: 'none' },
      'Gets the limits from an xDS server. Use it instead of config.',
      {
        server: value(
          'address',
          { reload: 'restart', examples: ['envoy-gateway:18001'] },
          'Address of the xDS server that sends the limits, as host:port.',
        ),
        node: value(
          'sentence',
          { default: 'default', reload: 'restart' },
          'Node ID with which Sluice identifies itself to the xDS server.',
        ),
        tls: tlsSettings('xds', 'If this block exists, the connection uses TLS.'),
      },
    ),
    requireConfig: flag(
      { default: false },
      'Whether `/healthcheck` fails until Sluice has loaded limits, from the `config` ' +
        'directory or from the xDS server.',
    ),
    mergeDomains: flag(
      { default: false },
      'Whether several limit files may have the same `domain`.',
    ),
    counting: word(
      ['compatible', 'exact'],
      { default: 'compatible', reload: 'restart' },
      'How Sluice counts requests. `compatible` uses fixed windows, and the same Redis keys ' +
        'as `envoyproxy/ratelimit`. `exact` uses sliding windows if a limit’s window is a day ' +
        'or shorter, and does not count denied requests.',
    ),
    onFailure: word(
      ['local', 'allow', 'deny'],
      { default: 'local', reload: 'restart' },
      'What happens to requests while Redis is unreachable. With `local`, each instance counts ' +
        'in memory and enforces its share of the limit.',
    ),
    mode: word(
      ['enforce', 'shadow', 'quota'],
      { default: 'enforce' },
      '`shadow` counts requests, but never denies them. `quota` denies a request only if all ' +
        'limits that match the request are used up. This is the same as setting `quota_mode` on ' +
        'every limit in `envoyproxy/ratelimit`.',
    ),
    keyPrefix: value(
      'sentence',
      { unset: 'none', reload: 'restart' },
      'With `counting: compatible`, the prefix of the Redis keys that hold the counters. With ' +
        '`counting: exact`, the prefix is hashed into each key, so different prefixes still ' +
        'have separate counters.',
    ),
    headers: flag(
      { default: false },
      'Whether Envoy adds `RateLimit-Limit`, `RateLimit-Remaining` and ' +
        '`RateLimit-Reset` to responses.',
    ),
    metricsPath: value(
      'metricsPath',
      { unset: 'none', reload: 'restart', examples: ['/stats/prometheus'] },
      'Additional path at which the admin listener serves the same metrics as at `/metrics`.',
    ),
  },
);
