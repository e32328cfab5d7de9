/** The types of the addresses on which Sluice listens, and of the servers that it calls. */
import { formatAddress } from '../addresses/address.ts';
import { readCidr } from '../addresses/cidr.ts';
import { readAddress, readDnsName, readListener, readNode } from '../addresses/read-address.ts';
import {
  readCollectorUrl,
  readEtcdUrl,
  readJwksUrl,
  readServer,
} from '../addresses/server-urls.ts';
import { readRedisUrlWithPassword } from '../secrets/secrets.ts';
import { matching, text } from './type-definition.ts';

export const ADDRESS_TYPES = {
  address: text('an address', {
    hint: 'use 127.0.0.1:8080 for this machine only, or 0.0.0.0:8080 for all interfaces',
    pattern: '(?:\\[[0-9A-Fa-f:.]+\\]|[A-Za-z0-9_.-]+):\\d{1,5}',
    read: readAddress,
    format: formatAddress,
  }),
  /** An address for clients, which can also be a Unix socket. */
  listener: text('an address', {
    hint: 'use 127.0.0.1:8080, or unix:/run/sluice.sock for a proxy on this machine',
    pattern: 'unix:/.+|.+:\\d{1,5}',
    read: readListener,
    format: formatAddress,
  }),
  cidr: text('an address block', { hint: 'use 10.0.0.0/24 or 2001:db8::/32', read: readCidr }),
  server: text('the URL of a server', {
    hint: 'use http://host:port',
    pattern: 'https?://[^/]+/?|unix:/.+',
    read: readServer,
  }),
  etcdUrl: text('the URL of an etcd member', {
    hint: 'use http://host:2379',
    pattern: 'https?://[^/]+/?',
    read: readEtcdUrl,
  }),
  collector: text('the URL of a collector', {
    hint: 'use http://host:4318',
    pattern: 'https?://.+',
    read: readCollectorUrl,
  }),
  dnsName: text('a DNS name', {
    hint: 'use name, or name:port',
    pattern: '[A-Za-z0-9_.-]+(?::\\d{1,5})?',
    read: readDnsName,
    format: ({ name, port }) => (port === undefined ? name : `${name}:${port}`),
  }),
  redisUrl: text('the URL of a Redis server', {
    hint: 'use redis://host:6379',
    pattern: '(?:rediss?://|unix:/).+',
    isSecret: true,
    read: readRedisUrlWithPassword,
    format: ({ address, database = 0 }) => `${formatAddress(address)}/${database}`,
  }),
  node: text('the address of a sentinel', {
    hint: 'use host:port, for example 10.0.0.1:26379',
    pattern: '(?:\\[[^\\]]+\\]|[^:]+):\\d{1,5}',
    read: readNode,
    format: formatAddress,
  }),
  /** The URL of the keys of an issuer, which may have an API key in its query. */
  url: text('a URL', { isSecret: true, mayContainUrlSecrets: true, read: readJwksUrl }),
  servername: matching(
    'a host name',
    /^(?=.{1,253}$)(?![0-9.]+$)[A-Za-z0-9_](?:[A-Za-z0-9_.-]*[A-Za-z0-9_])?$/,
    (shown) => `${shown} is not a host name`,
    'use a host name from the server certificate, without a port',
  ),
};
