/** The settings of the connection to Redis: a server, Sentinel or a cluster. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: ${NAME} is the file’s own notation

import { duration, flag, integer, list, section, value } from './setting.ts';
import { tlsFiles } from './tls.ts';

const sentinelSettings = section(
  { unset: 'none' },
  'Redis Sentinel. Use it instead of url and cluster.',
  {
    name: value(
      'sentinelName',
      { examples: ['mymaster'] },
      'Name of the primary, as configured in the sentinels.',
    ),
    nodes: list(
      value('node', {}, 'host:port of a sentinel.'),
      { examples: [['10.0.0.1:26379', '10.0.0.2:26379', '10.0.0.3:26379']] },
      'Addresses of some or all sentinels, as host:port.',
    ),
    username: value(
      'username',
      { unset: 'none' },
      'ACL user for the sentinels. Default: the Redis user `default`.',
    ),
    password: value(
      'password',
      { unset: 'none', secret: true, examples: ['${SLUICE_REDIS_PASSWORD}'] },
      'Password for the sentinels.',
    ),
  },
);

/** The `redis` block. */
export const redisSettings = section(
  { unset: 'off', reload: 'restart', oneOf: ['url', 'cluster', 'sentinel'] },
  'Redis for all instances. If this block exists, limits are shared through Redis by default.',
  {
    url: value(
      'redisUrl',
      { unset: 'none', examples: ['redis://127.0.0.1:6379', '${SLUICE_REDIS_URL}'] },
      'URL of a single Redis server: `redis://[user:password@]host:port[/database]`, ' +
        '`rediss://` for TLS, or `unix:/run/redis.sock`.',
    ),
    cluster: list(
      value('redisUrl', {}, 'redis://host:port, or rediss:// for TLS.'),
      { unset: 'none', examples: [['redis://10.0.0.1:6379', 'redis://10.0.0.2:6379']] },
      'URLs of one or more Redis Cluster nodes: `redis://host:port`, or `rediss://` for TLS. ' +
        'Sluice discovers the other nodes.',
    ),
    sentinel: sentinelSettings,
    username: value(
      'username',
      { unset: 'none' },
      'ACL user for the Redis servers. Default: the user in the URL, or else the Redis user ' +
        '`default`.',
    ),
    password: value(
      'password',
      { unset: 'none', secret: true, examples: ['${SLUICE_REDIS_PASSWORD}'] },
      'Password for the Redis servers.',
    ),
    passwordFile: value(
      'file',
      { unset: 'none', examples: ['/run/secrets/redis-password'] },
      'File that contains the Redis password. Use it instead of `password`. Sluice reads the ' +
        'file again when it changes.',
    ),
    tls: section(
      { unset: 'off' },
      'TLS settings. With `sentinel`, this block enables TLS. URLs enable it with `rediss://`.',
      {
        ...tlsFiles('redis'),
        verify: flag(
          { default: true },
          'Whether Sluice verifies the server’s certificate. Use `false` if your Redis ' +
            'provider does not offer a CA certificate to put in `ca`.',
        ),
      },
    ),
    keyPrefix: value(
      'keyPrefix',
      { default: 'sluice' },
      'Prefix of the keys that Sluice writes to Redis, so that teams can share one Redis. It ' +
        'can be up to 64 characters long, and can contain letters, digits, `:`, `.`, `_` and ' +
        '`-`. Required with `peers.discovery.registry: redis`.',
    ),
    timeout: duration(
      { min: 1, max: 60_000, default: '250ms' },
      'Timeout for a call to Redis. If a call times out, the limit’s `onFailure` setting ' +
        'decides what happens to the request.',
    ),
    instances: integer(
      { min: 1, max: 10_000, default: 1 },
      'Expected number of Sluice instances. If an instance starts while Redis is down, it ' +
        'divides each limit with `onFailure: local` by this number to get its own share. Once ' +
        'the instance has reached Redis, it uses the actual number of instances.',
    ),
  },
);
