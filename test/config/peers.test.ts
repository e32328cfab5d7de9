/** The `peers` and `etcd` blocks, and the files that they name. */
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { test } from 'node:test';
import type { Config } from '../../src/config/config.ts';
import { formatConfigError } from '../../src/config/config-errors.ts';
import { loadConfig } from '../../src/config/load-config.ts';
import { diffConfigs, planReload } from '../../src/config/reload/plan-reload.ts';
import { SMALL } from '../support/inputs/config-fixtures.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';

const PEERS = { listen: '127.0.0.1:7946', discovery: { dns: 'peers.internal' } };
const ETCD = { endpoints: ['http://10.0.0.1:2379'], keyPrefix: 'shop' };

function load(blocks: object, sharing?: string, file = 'f.yaml') {
  const limits = sharing === undefined ? SMALL : `${SMALL}    sharing: ${sharing}\n`;
  const head = Object.entries(blocks).map(([name, block]) => `${name}: ${JSON.stringify(block)}\n`);
  return loadConfig(head.join('') + limits, file, {});
}

function configOf(blocks: object, sharing?: string, file?: string): Config {
  const result = load(blocks, sharing, file);
  assert.ok(
    'config' in result,
    'errors' in result ? result.errors.map(formatConfigError).join('\n') : '',
  );
  return result.config;
}

function errorsOf(blocks: object, sharing?: string, file?: string): readonly string[] {
  const result = load(blocks, sharing, file);
  return 'errors' in result ? result.errors.map(({ code, path }) => `${code} ${path}`) : [];
}

test('the minimal peers block: loopback, no secret, defaults for the rest', () => {
  assert.deepEqual(configOf({ peers: PEERS }).peers, {
    listen: { host: '127.0.0.1', port: 7946 },
    advertise: { host: '127.0.0.1', port: 7946 },
    secrets: undefined,
    transport: 'tcp',
    intervalMs: 100,
    fanout: 3,
    timeoutMs: 250,
    forgetAfterMs: 600_000,
    discovery: {
      hosts: undefined,
      file: undefined,
      registry: undefined,
      dns: { name: 'peers.internal', port: 7946 },
    },
  });
});

test('peers behind a DNS name use the advertised port, unless the name has one', () => {
  const found = (dns: string) =>
    configOf({
      peers: { ...PEERS, listen: '127.0.0.1:1', advertise: '127.0.0.1:2', discovery: { dns } },
    }).peers?.discovery.dns;
  assert.deepEqual(found('a.b.'), { name: 'a.b.', port: 2 });
  assert.deepEqual(found('a.b:3'), { name: 'a.b', port: 3 });
  for (const dns of ['10.0.0.1', 'a b', 'a:0', 'a:65536', ':1', '-a']) {
    assert.deepEqual(
      errorsOf({ peers: { ...PEERS, discovery: { dns } } }),
      ['bad-dns-name peers/discovery/dns'],
      dns,
    );
  }
});

test('a peer list is relative to the folder of the configuration, and must exist', () => {
  const directory = temporaryFolder('peers');
  writeFileSync(join(directory, 'hosts'), '');
  mkdirSync(join(directory, 'folder'));
  const of = (file: string) => ({ peers: { ...PEERS, discovery: { file } } });
  const config = join(directory, 'sluice.yaml');
  assert.equal(
    configOf(of('hosts'), 'mesh', config).peers?.discovery.file,
    join(directory, 'hosts'),
  );
  const absolute = resolve(directory, 'hosts');
  assert.equal(configOf(of(absolute), 'mesh').peers?.discovery.file, absolute);
  for (const file of ['none', 'folder']) {
    assert.deepEqual(errorsOf(of(file), 'mesh', config), ['bad-file peers/discovery/file']);
  }
});

test('a secret is required unless peers listen on loopback, and may be any long text', () => {
  const secret = 'sixteen letters!';
  const of = (listen: string, more: object = {}) => ({ peers: { ...PEERS, listen, ...more } });
  assert.deepEqual(errorsOf(of('[::1]:7946')), []);
  assert.deepEqual(errorsOf(of('127.0.0.9:7946')), []);
  assert.deepEqual(errorsOf(of('10.0.0.1:7946')), ['open-peers peers/listen']);
  assert.deepEqual(errorsOf(of('10.0.0.1:7946', { secret })), []);
  // The address of this instance is found at its start.
  assert.equal(configOf(of('[::]:7946', { secret })).peers?.advertise, undefined);
  assert.deepEqual(errorsOf(of('[::]:7946', { secret, advertise: '[::]:7946' })), [
    'bad-advertise peers/advertise',
  ]);
  assert.deepEqual(errorsOf(of('0.0.0.0:7946', { secret, advertise: 'host-1.internal:7946' })), []);
  // Several instances of one machine behind one wildcard address.
  assert.deepEqual(errorsOf(of('0.0.0.0:7946', { secret, advertise: '127.0.0.1:7946' })), []);
});

test('each sharing strategy requires its blocks', () => {
  const needs: Readonly<Record<string, readonly string[]>> = {
    mesh: ['no-peers limits/per-client/sharing'],
    gossip: ['no-peers limits/per-client/sharing'],
    'random-leaders': ['no-peers limits/per-client/sharing'],
    leader: ['no-etcd limits/per-client/sharing', 'no-peers limits/per-client/sharing'],
  };
  for (const [sharing, errors] of Object.entries(needs)) {
    assert.deepEqual([...errorsOf({}, sharing)].sort(), errors, sharing);
    assert.deepEqual(errorsOf({ peers: PEERS, etcd: ETCD }, sharing), [], sharing);
    assert.equal(
      configOf({ peers: PEERS, etcd: ETCD }, sharing).limits.get('per-client')?.sharing,
      sharing,
    );
  }
});

test('limits are exact by default, with whatever instances have in common', () => {
  const redis = { url: 'redis://127.0.0.1' };
  const sharing = (blocks: object) => configOf(blocks).limits.get('per-client')?.sharing;
  assert.deepEqual([{}, { peers: PEERS }, { redis }, { peers: PEERS, redis }].map(sharing), [
    'local',
    'random-leaders',
    'redis',
    'redis',
  ]);
});

test('an invalid block is not reported as missing', () => {
  assert.deepEqual(
    errorsOf({ peers: { ...PEERS, fanout: 'x' }, etcd: { ...ETCD, endpoints: [] } }, 'leader'),
    ['wrong-type peers/fanout', 'empty-list etcd/endpoints'],
  );
});

test('etcd: endpoints get a default port, and https enables TLS', () => {
  const etcd = (block: object) => configOf({ etcd: { ...ETCD, ...block } }).etcd;
  assert.deepEqual(
    etcd({ endpoints: ['http://a', 'http://b:80', 'http://[::1]:1/'], keyPrefix: 'blog' }),
    {
      endpoints: ['http://a:2379', 'http://b:80', 'http://[::1]:1'],
      username: undefined,
      password: undefined,
      tls: undefined,
      keyPrefix: 'blog',
    },
  );
  assert.deepEqual(etcd({ endpoints: ['https://a:443'], tls: { servername: 'etcd.internal' } }), {
    endpoints: ['https://a:443'],
    username: undefined,
    password: undefined,
    tls: { ca: undefined, cert: undefined, key: undefined, servername: 'etcd.internal' },
    keyPrefix: 'shop',
  });
});

test('instances register only under a key prefix that the operator has chosen', () => {
  const stores = { redis: { url: 'redis://10.0.0.1' }, etcd: { endpoints: ETCD.endpoints } };
  for (const [registry, store] of Object.entries(stores)) {
    const peers = { ...PEERS, discovery: { registry } };
    assert.throws(
      () => configOf({ peers, [registry]: store }),
      /keyPrefix.*unique to this application/,
    );
    // The operator may also choose the name of the product.
    assert.deepEqual(errorsOf({ peers, [registry]: { ...store, keyPrefix: 'sluice' } }), []);
  }

  // No instance registers in this Redis, so it keeps its default.
  assert.deepEqual(errorsOf({ peers: PEERS, redis: stores.redis }), []);
});

test('a reload keeps the key prefix of etcd until the next restart', () => {
  const before = configOf({ etcd: ETCD });
  const plan = planReload(before, configOf({ etcd: { ...ETCD, keyPrefix: 'blog' } }));
  assert.ok('config' in plan);
  assert.equal(plan.config.etcd?.keyPrefix, 'shop');
  assert.deepEqual(plan.changes, [{ text: 'etcd.keyPrefix shop → blog', needsRestart: true }]);
});

test('peers.secret takes a list, in which no secret is missing or short', () => {
  const secrets = ['a secret of some length', 'another secret of some length'];
  assert.deepEqual(configOf({ peers: { ...PEERS, secret: secrets } }).peers?.secrets, secrets);

  for (const secret of [[], [secrets[0], ''], [secrets[0], null], [secrets[0], 'short']])
    assert.throws(() => configOf({ peers: { ...PEERS, secret } }), JSON.stringify(secret));
});

test('a reload replaces peers.secret, but does not remove it', () => {
  const before = configOf({ peers: { ...PEERS, secret: 'a secret of some length' } });
  const after = configOf({ peers: { ...PEERS, secret: 'another secret of some length' } });
  const plan = planReload(before, after);
  assert.ok('config' in plan);
  assert.deepEqual(plan.config.peers, after.peers);
  assert.deepEqual(plan.changes, [{ text: 'peers.secret changed', needsRestart: false }]);

  const error = 'removing peers.secret requires a restart';
  assert.deepEqual(planReload(before, configOf({ peers: PEERS })), { error });
});

test('a change of peers or etcd needs a restart, and shows no secret', () => {
  const before = configOf({ peers: PEERS, etcd: ETCD }, 'leader');
  const peers = { ...PEERS, interval: '50ms', discovery: { registry: 'etcd' } };
  const after = configOf(
    { peers, etcd: { ...ETCD, username: 'u', password: 'hunter2' } },
    'leader',
  );
  const changes = diffConfigs(before, after);
  assert.deepEqual(
    changes.map(({ text }) => text),
    [
      'peers.interval 100ms → 50ms',
      'peers.discovery.registry none → etcd',
      'peers.discovery.dns peers.internal:7946 → none',
      'etcd.username none → u',
      'etcd.password set',
    ],
  );
  assert.ok(changes.every(({ needsRestart }) => needsRestart));
  const plan = planReload(before, after);
  assert.ok('config' in plan);
  assert.deepEqual([plan.config.peers, plan.config.etcd], [before.peers, after.etcd]);
});

test('a reload is rejected if a limit needs a block that was missing at start', () => {
  const errorOf = (before: Config, after: Config): string => {
    const plan = planReload(before, after);
    return 'error' in plan ? plan.error : 'accepted';
  };
  const [bare, peers, both] = [
    configOf({}),
    configOf({ peers: PEERS }),
    configOf({ peers: PEERS, etcd: ETCD }, 'leader'),
  ];
  assert.match(
    errorOf(bare, both),
    /^limit per-client is shared through peers, which requires a restart/,
  );
  assert.match(
    errorOf(peers, both),
    /^limit per-client is shared through leaders that are registered in etcd, which/,
  );
  assert.equal(errorOf(both, both), 'accepted');
  assert.equal(errorOf(peers, configOf({ peers: PEERS }, 'gossip')), 'accepted');
});
