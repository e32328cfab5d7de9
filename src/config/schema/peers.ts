/** The settings of the connections between instances, and of their discovery. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: ${NAME} is the file’s own notation

import { duration, integer, list, listOrOne, readAs, section, value, word } from '../setting.ts';

/** Explains why instances that register in Redis or etcd must not use a default key prefix. */
export const UNIQUE_PREFIX_HINT =
  "applications with the same prefix treat each other's instances as peers, which breaks their " +
  'limits; set a keyPrefix that is unique to this application, but read CHANGELOG.md first if ' +
  'you are upgrading';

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
      'File with one host:port per line and `#` comments, relative to the configuration ' +
        'file. Changes apply without a reload.',
    ),
    registry: word(
      ['redis', 'etcd'],
      { unset: 'none' },
      'Instances register in Redis or etcd. Requires the `redis` or `etcd` block, with a ' +
        '`keyPrefix` that is unique to the application.',
    ),
    dns: value(
      'dnsName',
      { unset: 'none', examples: ['sluice-peers.shop.svc.cluster.local'] },
      'DNS name that resolves to all instances, or `name:port`. Without a port, the ' +
        'port of this instance applies.',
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
      'Address for peers.',
    ),
    advertise: value(
      'address',
      { unset: 'automatic', examples: ['10.1.2.3:7946', '${POD_IP}:7946'] },
      'Address at which peers reach this instance, and its unique name. Default: ' +
        '`listen`. If `listen` covers all interfaces: the address that discovery lists, ' +
        'or else the network address of the machine.',
    ),
    secret: readAs(
      'secrets',
      listOrOne(
        value('secret', { examples: ['${SLUICE_PEER_SECRET}'] }, 'A secret.'),
        { unset: 'none', secret: true, reload: 'immediate' },
        'Secret of at least 16 characters that authenticates all messages. With a list, an ' +
          'instance signs with the first secret and accepts all, so that you can replace a ' +
          'secret. Required unless `listen` is a loopback address.',
      ),
    ),
    transport: word(
      ['udp', 'tcp'],
      { default: 'tcp' },
      'Protocol for counters of `mesh` and `gossip`. Everything else uses TCP.',
    ),
    interval: duration(
      { min: 10, max: 10_000, default: '100ms' },
      'Time between two broadcasts of counts to peers. The windows of limits must be at ' +
        'least twice as long.',
    ),
    fanout: integer(
      { min: 1, max: 16, default: 3 },
      '`gossip`: number of peers that receive each broadcast.',
    ),
    timeout: duration(
      { min: 1, max: 60_000, default: '250ms' },
      '`leader`, `random-leaders`: maximum time that a call to a peer may take. ' +
        '`onFailure` applies if exceeded.',
    ),
    forgetAfter: duration(
      { min: 1000, default: '10m' },
      'Time until an unreachable peer is removed, so that the remaining instances use ' +
        'its share of each limit.',
    ),
    discovery: discoverySettings,
  },
);
