/** The settings of the connection to Redis: a server, Sentinel or a cluster. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: ${NAME} is the file’s own notation

import { duration, flag, integer, list, section, value } from '../setting.ts';
import { tlsFiles } from './tls.ts';

const sentinelSettings = section({ unset: 'none' }, 'Redis Sentinel. Instead of url and cluster.', {
  name: value(
    'sentinelName',
    { examples: ['mymaster'] },
    'Name of the primary, as configured in the sentinels.',
  ),
  nodes: list(
    value('node', {}, 'host:port of a sentinel.'),
    { examples: [['10.0.0.1:26379', '10.0.0.2:26379', '10.0.0.3:26379']] },
    'Some or all sentinels, as host:port.',
  ),
  username: value(
    'username',
    { unset: 'none' },
    'ACL user for the sentinels. Default: the default user.',
  ),
  password: value(
    'password',
    { unset: 'none', secret: true, examples: ['${SLUICE_REDIS_PASSWORD}'] },
    'Password for the sentinels.',
  ),
});

/** The `redis` block. */
export const redisSettings = section(
  { unset: 'off', reload: 'restart', oneOf: ['url', 'cluster', 'sentinel'] },
  'Redis for all instances. If this block exists, limits are shared through Redis by default.',
  {
    url: value(
      'redisUrl',
      { unset: 'none', examples: ['redis://127.0.0.1:6379', '${SLUICE_REDIS_URL}'] },
      'A single server: `redis://[user:password@]host:port[/database]`, `rediss://` for ' +
        'TLS, or `unix:/run/redis.sock`.',
    ),
    cluster: list(
      value('redisUrl', {}, 'redis://host:port, or rediss:// for TLS.'),
      { unset: 'none', examples: [['redis://10.0.0.1:6379', 'redis://10.0.0.2:6379']] },
      'Some nodes of a Redis Cluster: `redis://host:port`, or `rediss://` for TLS. ' +
        'Sluice discovers the other nodes.',
    ),
    sentinel: sentinelSettings,
    username: value(
      'username',
      { unset: 'none' },
      'ACL user for the servers. Default: the user in the URL, or the default user.',
    ),
    password: value(
      'password',
      { unset: 'none', secret: true, examples: ['${SLUICE_REDIS_PASSWORD}'] },
      'Password for the Redis servers.',
    ),
    passwordFile: value(
      'file',
      { unset: 'none', examples: ['/run/secrets/redis-password'] },
      'File with the password, instead of `password`. Sluice reads it again when it changes.',
    ),
    tls: section(
      { unset: 'off' },
      'TLS settings. With sentinel, this block enables TLS. URLs enable it with rediss://.',
      {
        ...tlsFiles('redis'),
        verify: flag(
          { default: true },
          'Verify the server certificate. `false` is for providers that offer no `ca`.',
        ),
      },
    ),
    keyPrefix: value(
      'keyPrefix',
      { default: 'sluice' },
      'Prefix of all keys, so that teams can share one Redis. Letters, digits, `:`, ' +
        '`.`, `_`, `-`; up to 64. Required with `peers.discovery.registry: redis`.',
    ),
    timeout: duration(
      { min: 1, max: 60_000, default: '250ms' },
      'Maximum time that a call to Redis may take. `onFailure` applies if exceeded.',
    ),
    instances: integer(
      { min: 1, max: 10_000, default: 1 },
      'Number of instances that Sluice assumes until it has reached Redis for the first ' +
        'time. `onFailure: local` divides limits by this number.',
    ),
  },
);
