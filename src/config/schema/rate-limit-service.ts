/** The settings of the service that answers the rate limit requests of Envoy. */

import { flag, list, section, value, word } from '../setting.ts';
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
      'Whether `/healthcheck` fails until the xDS server has sent limits.',
    ),
    mergeDomains: flag(
      { default: false },
      'Whether several limit files may have the same `domain`.',
    ),
    counting: word(
      ['compatible', 'exact'],
      { default: 'compatible', reload: 'restart' },
      '`compatible` uses fixed windows, and the same Redis keys as `envoyproxy/ratelimit`. ' +
        '`exact` uses sliding windows if a limit’s window is a day or shorter, and does not ' +
        'count denied requests.',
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
        'of its limits are used up, as if every limit had `quota_mode`.',
    ),
    keyPrefix: value(
      'sentence',
      { unset: 'none', reload: 'restart' },
      'Prefix of the Redis keys that hold the counters. Applies with `counting: compatible`.',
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
