/** The settings of the connections between instances, and of their discovery. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: ${NAME} is the file’s own notation

import { duration, integer, list, listOrOne, readAs, section, value, word } from './setting.ts';

/** Explains why instances that register in Redis or etcd must not use a default key prefix. */
export const UNIQUE_PREFIX_HINT =
  "applications with the same prefix treat each other's instances as peers, which breaks their " +
  'limits; set a keyPrefix that is unique to this application';

const discoverySettings = section(
  { oneOf: ['hosts', 'file', 'registry', 'dns'] },
  'How instances discover their peers: exactly one of hosts, file, registry and dns.',
  {
    hosts: list(
      value('address', {}, 'host:port of an instance.'),
      { unset: 'none', examples: [['10.1.2.3:7946', '10.1.2.4:7946']] },
      'Addresses (host:port) of some or all instances. The list may include this ' + 'instance.',
    ),
    file: value(
      'file',
      { unset: 'none', examples: ['peers.txt', '/etc/sluice/peers.txt'] },
      'File with one host:port per line and optional `#` comments. The path is relative to the ' +
        'configuration file. Changes apply without a reload.',
    ),
    registry: word(
      ['redis', 'etcd'],
      { unset: 'none' },
      'Instances find each other by registering in Redis or etcd. Requires the `redis` or ' +
        '`etcd` block, with a `keyPrefix` that is unique to the application.',
    ),
    dns: value(
      'dnsName',
      { unset: 'none', examples: ['sluice-peers.shop.svc.cluster.local'] },
      'DNS name that resolves to the IP addresses of all instances. You can add a port, as in ' +
        '`name:port`. Without a port, Sluice assumes that its peers use the same port as this ' +
        'instance.',
    ),
  },
);

/** The `peers` block. */
export const peersSettings = section(
  { unset: 'off', reload: 'restart' },
  'Connections between instances, for sharing: mesh, gossip, leader and random-leaders.',
  {
    listen: value(
      'address',
      { default: '0.0.0.0:7946', examples: ['0.0.0.0:7946', '10.1.2.3:7946'] },
      'Address on which this instance listens for the other instances (its peers).',
    ),
    advertise: value(
      'address',
      { unset: 'automatic', examples: ['10.1.2.3:7946', '${POD_IP}:7946'] },
      'Address at which peers reach this instance. It also serves as the instance’s unique ' +
        'name. The default is `peers.listen`. If `peers.listen` is a wildcard such as ' +
        '`0.0.0.0`, Sluice looks for its own address in the list from `peers.discovery`. If it ' +
        'finds none, it uses the machine’s network address.',
    ),
    secret: readAs(
      'secrets',
      listOrOne(
        value('secret', { examples: ['${SLUICE_PEER_SECRET}'] }, 'A secret.'),
        { unset: 'none', secret: true, reload: 'immediate' },
        'Secret of at least 16 characters from which instances derive the keys that encrypt ' +
          'their messages. To rotate it, write a list: an instance encrypts with the first ' +
          'secret, and accepts any secret in the list. Required unless `peers.listen` is a ' +
          'loopback address.',
      ),
    ),
    transport: word(
      ['udp', 'tcp'],
      { default: 'tcp' },
      'Protocol over which the `mesh` and `gossip` strategies send counters. All other traffic ' +
        'between instances uses TCP.',
    ),
    interval: duration(
      { min: 10, max: 10_000, default: '100ms' },
      'How often an instance sends its counts to its peers. The window of a `mesh` or `gossip` ' +
        'limit must be at least twice as long as this interval.',
    ),
    fanout: integer(
      { min: 1, max: 16, default: 3 },
      'With `sharing: gossip`, the number of peers to which an instance sends each update.',
    ),
    timeout: duration(
      { min: 1, max: 60_000, default: '250ms' },
      'Timeout for a call to a peer, with the `leader` and `random-leaders` strategies. If a ' +
        'call times out, the limit’s `onFailure` setting decides what happens to the request.',
    ),
    forgetAfter: duration(
      { min: 1000, default: '10m' },
      'How long a peer can be unreachable before it is removed. The remaining instances then ' +
        'take over its share of each limit.',
    ),
    discovery: discoverySettings,
  },
);
