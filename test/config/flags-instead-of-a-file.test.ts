/** Tests the configuration that is built from flags instead of a file. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Config } from '../../src/config/config.ts';
import type { QuickFlags } from '../../src/config/quick-config.ts';
import { loadFromFlags } from '../../src/runtime/config-source.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';

const DROP_IN = { upstream: 'http://localhost:3000', limit: '100/1m' };

function configOf(flags: Omit<QuickFlags, 'env'>, env: Record<string, string> = {}): Config {
  const result = loadFromFlags({ ...flags, env });
  assert.ok('config' in result, 'errors' in result ? result.errors.join('\n') : '');
  return result.config;
}

function errorsOf(
  flags: Omit<QuickFlags, 'env'>,
  env: Record<string, string> = {},
): readonly string[] {
  const result = loadFromFlags({ ...flags, env });
  return 'errors' in result ? result.errors : [];
}

function redisHost({ redis }: Config): string | undefined {
  return redis?.url?.address.host;
}

test('only an upstream and a limit are required', () => {
  const config = configOf(DROP_IN);
  assert.deepEqual(config.listen, { host: '127.0.0.1', port: 8080 });
  assert.deepEqual(config.admin, {
    listen: { host: '127.0.0.1', port: 9088 },
    token: undefined,
    tokens: new Map(),
  });
  assert.deepEqual([...config.upstreams.keys()], ['upstream']);
  assert.deepEqual(config.upstreams.get('upstream')?.servers, ['http://localhost:3000']);
  assert.deepEqual(config.routes, [
    {
      name: 'default',
      match: { hosts: undefined, pathPatterns: undefined, methods: undefined, pathMode: 'loose' },
      upstream: 'upstream',
      redirect: undefined,
      respond: undefined,
      usage: undefined,
      maxBodyBytes: undefined,
      requireCustomer: false,
      priority: undefined,
      replacePrefix: undefined,
      requestHeaders: undefined,
      responseHeaders: undefined,
      limits: [{ name: 'per-client', cost: undefined }],
    },
  ]);
  const limit = config.limits.get('per-client');
  assert.ok(limit?.algorithm === 'sliding-window');
  assert.deepEqual(limit.rates, [{ count: 100, windowMs: 60_000 }]);
  assert.deepEqual([limit.key, limit.sharing], [[[{ kind: 'ip' }]], 'local']);
});

test('a key that clients can invent causes a warning', () => {
  const result = loadFromFlags({ ...DROP_IN, key: 'header:x-api-key|ip', env: {} });
  assert.deepEqual('warnings' in result && result.warnings, [
    '--key: clients can evade this limit: every key that they make up gets a fresh quota (use ' +
      'a configuration file, and add a limit with key: ip)',
  ]);
});

test('--show-key sets showKey of the limit', () => {
  const sources = 'header:x-tenant,query:region';
  const { limits } = configOf({ ...DROP_IN, key: sources, showKey: sources });
  assert.deepEqual(limits.get('per-client')?.showKey, [
    [{ kind: 'header', name: 'x-tenant' }],
    [{ kind: 'query', name: 'region' }],
  ]);
});

test('--show-key rejects a credential, and the error names the flag', () => {
  const errors = errorsOf({ ...DROP_IN, key: 'header:x-api-key', showKey: 'header:x-api-key' });
  assert.match(errors.join('\n'), /^--show-key: header:x-api-key cannot be shown/);
});

test('key, several rates, Redis and addresses are applied', () => {
  const config = configOf({
    ...DROP_IN,
    limit: '10/1s,100/1m',
    key: 'header:x-api-key|ip, route',
    redis: 'redis://127.0.0.1:6379',
    listen: '0.0.0.0:0',
    admin: '[::1]:9191',
    trustedProxies: '10.0.0.5, 10.1.0.0/16',
  });
  assert.deepEqual(config.trustedProxies, ['10.0.0.5/32', '10.1.0.0/16']);
  const limit = config.limits.get('per-client');
  assert.ok(limit?.algorithm === 'sliding-window');
  assert.equal(limit.rates.length, 2);
  assert.deepEqual(limit.key, [
    [{ kind: 'header', name: 'x-api-key' }, { kind: 'ip' }],
    [{ kind: 'route' }],
  ]);
  assert.equal(limit.sharing, 'redis');
  assert.equal(redisHost(config), '127.0.0.1');
  assert.deepEqual(config.listen, { host: '0.0.0.0', port: 0 });
  assert.deepEqual(config.admin.listen, { host: '::1', port: 9191 });
});

test('the demo needs no flags, but accepts them', () => {
  const env = { SLUICE_DEMO_UPSTREAM: 'http://127.0.0.1:4999' };
  const limit = configOf({}, env).limits.get('per-client');
  assert.ok(limit?.algorithm === 'sliding-window');
  assert.deepEqual(limit.rates, [{ count: 10, windowMs: 10_000 }]);
  assert.deepEqual(configOf({ listen: '127.0.0.1:0' }, env).upstreams.get('upstream')?.servers, [
    'http://127.0.0.1:4999',
  ]);
});

test('--redis-cluster lists nodes, overrides the environment, and excludes --redis', () => {
  const flags = { ...DROP_IN, redisCluster: 'redis://10.0.0.2:7001, redis://10.0.0.3:7001' };
  const { redis } = configOf(flags, { SLUICE_REDIS_URL: 'redis://10.0.0.1' });
  assert.equal(redis?.url, undefined);
  assert.deepEqual(
    redis?.cluster?.map(({ address }) => address.host),
    ['10.0.0.2', '10.0.0.3'],
  );

  assert.deepEqual(errorsOf({ ...flags, redis: 'redis://10.0.0.1' }), [
    '--redis-cluster: cannot be combined with --redis (remove one of them)',
  ]);
  for (const redisCluster of ['', 'http://user:hunter2@a', 'redis://user:hunter2,hunter2@a']) {
    const errors = errorsOf({ ...DROP_IN, redisCluster }).join('\n');
    assert.match(errors, /^--redis-cluster: /);
    assert.doesNotMatch(errors, /hunter2/);
  }
});

test('--key-prefix applies to each way of naming Redis, and is never ignored', () => {
  const url = 'redis://10.0.0.1';
  const flags = { ...DROP_IN, keyPrefix: 'shop' };
  assert.equal(configOf({ ...flags, redis: url }).redis?.keyPrefix, 'shop');
  assert.equal(configOf({ ...flags, redisCluster: url }).redis?.keyPrefix, 'shop');
  assert.equal(configOf(flags, { SLUICE_REDIS_URL: url }).redis?.keyPrefix, 'shop');
  assert.equal(configOf({ ...DROP_IN, redis: url }).redis?.keyPrefix, 'sluice');

  assert.deepEqual(errorsOf(flags), [
    '--key-prefix: requires Redis (add --redis or --redis-cluster)',
  ]);
  for (const keyPrefix of ['', 'a{b}']) {
    assert.match(errorsOf({ ...flags, redis: url, keyPrefix }).join('\n'), /^--key-prefix: /);
  }
});

test('the environment can set Redis and the admin token, and flags override it', () => {
  const env = { SLUICE_REDIS_URL: 'redis://10.0.0.1', SLUICE_ADMIN_TOKEN: 'a-token-long-enough' };
  const config = configOf({ ...DROP_IN, admin: '0.0.0.0:9088' }, env);
  assert.equal(redisHost(config), '10.0.0.1');
  assert.equal(config.limits.get('per-client')?.sharing, 'redis');
  assert.equal(config.admin.token, 'a-token-long-enough');
  assert.equal(redisHost(configOf({ ...DROP_IN, redis: 'redis://10.0.0.2' }, env)), '10.0.0.2');
  assert.equal(
    configOf(DROP_IN, { SLUICE_REDIS_URL: '', SLUICE_ADMIN_TOKEN: '' }).redis,
    undefined,
  );
});

test('instances that know each other share the limit without a store', () => {
  const config = configOf({ ...DROP_IN, peers: '127.0.0.1:7946, 127.0.0.1:7947' });
  assert.deepEqual(config.peers?.advertise, { host: '127.0.0.1', port: 7946 });
  assert.equal(config.peers.discovery.hosts?.length, 2);
  assert.equal(config.limits.get('per-client')?.sharing, 'random-leaders');
  const secret = 'the secret of all peers';
  const named = configOf(
    { ...DROP_IN, peers: 'sluice.internal' },
    { SLUICE_PEER_SECRET: secret },
  ).peers;
  assert.deepEqual([named?.discovery.dns?.name, named?.advertise], ['sluice.internal', undefined]);
  const others = { ...DROP_IN, peers: ['10.0.0.1:7946', '10.0.0.2:7946'] };
  assert.deepEqual(configOf(others, { SLUICE_PEER_SECRET: secret }).peers?.secrets, [secret]);
  const second = 'the second secret, with a comma';
  const both = { SLUICE_PEER_SECRET: secret, SLUICE_SECOND_PEER_SECRET: second };
  assert.deepEqual(configOf(others, both).peers?.secrets, [secret, second]);
  assert.match(errorsOf(others).join(), /^--peers: .* \(set SLUICE_PEER_SECRET to /);
});

test('an error is one line that names the flag', () => {
  const cases: [Omit<QuickFlags, 'env'>, RegExp][] = [
    [{}, /^--upstream: missing .*\n--limit: missing /],
    [{ upstream: 'http://localhost:3000' }, /^--limit: missing \(.*--limit 100\/1m\)$/],
    [{ limit: '1/1s' }, /^--upstream: missing/],
    [{ envoyConfig: 'config', limit: '1/1s' }, /^--upstream: missing/],
    [{ envoyConfig: 'docs/images' }, /^--envoy-config: .*\(use --redis redis:/],
    [
      { envoyConfig: 'config/examples', redis: 'redis://localhost' },
      /^--envoy-config: .*api-keys\.yaml/,
    ],
    [
      { ...DROP_IN, upstream: 'localhost:3000' },
      /^--upstream: "localhost:3000" .*\(did you mean http:\/\/localhost:3000\?\)$/,
    ],
    [{ ...DROP_IN, limit: '100' }, /^--limit: "100" is not a rate \(.*\)$/],
    [{ ...DROP_IN, limit: '' }, /^--limit: "" is not a rate/],
    [{ ...DROP_IN, limit: '10/1s,100000/1m' }, /^--limit: 100000\/1m has no effect/],
    [{ ...DROP_IN, key: 'x-api-key' }, /^--key: .*did you mean "header:x-api-key"/],
    [{ ...DROP_IN, key: ['ip', 'global'] }, /^--key: global has no effect/],
    [{ ...DROP_IN, redis: 'http://user:hunter2@localhost' }, /^--redis: (?!.*hunter2)/],
    [{ ...DROP_IN, peers: '127.0.0.1:7946,7947' }, /^--peers: "7947" is not a valid address/],
    [
      { ...DROP_IN, trustedProxies: 'proxy' },
      /^--trusted-proxies: "proxy" is not an address block/,
    ],
    [{ ...DROP_IN, listen: '8080' }, /^--listen: "8080" is not a valid address/],
    [
      { ...DROP_IN, listen: 'unix:http.sock' },
      /^--listen: .*\(use unix: and an absolute path .*\)$/,
    ],
    [
      { ...DROP_IN, upstream: 'http://unix:/run/app.sock' },
      /^--upstream: .*, such as unix:\/run\/app\.sock\)$/,
    ],
    [
      { ...DROP_IN, admin: '0.0.0.0:9088' },
      /^--admin: .*\(set SLUICE_ADMIN_TOKEN, or listen on 127\.0\.0\.1\)$/,
    ],
    [{ ...DROP_IN, listen: '127.0.0.1:9088' }, /^--listen: .*both use port 9088/],
    [{ ...DROP_IN, listen: '127.0.0.1:3000' }, /^--upstream: this server is the gateway itself/],
  ];
  for (const [flags, expected] of cases) assert.match(errorsOf(flags).join('\n'), expected);
  assert.match(
    errorsOf(DROP_IN, { SLUICE_REDIS_URL: 'x:hunter2' }).join('\n'),
    /^SLUICE_REDIS_URL: (?!.*hunter2)/,
  );
  assert.match(
    errorsOf({ ...DROP_IN, admin: ':1' }, { SLUICE_ADMIN_TOKEN: 'a b' }).join('\n'),
    /--admin: .*\nSLUICE_ADMIN_TOKEN: (?!.*a b)/s,
  );
});

test('references to variables are not resolved in flags', () => {
  // biome-ignore lint/suspicious/noTemplateCurlyInString: as a shell passes it in single quotes
  assert.match(errorsOf({ ...DROP_IN, limit: '${RATE}' }, { RATE: '1/1s' }).join(), /^--limit: /);
});

test('a certificate and its key require each other', () => {
  assert.deepEqual(errorsOf({ ...DROP_IN, tlsCert: 'a.pem' }), [
    '--tls-key: missing (the private key of --tls-cert)',
  ]);
  assert.deepEqual(errorsOf({ ...DROP_IN, tlsKey: 'a.key' }), [
    '--tls-cert: missing (the certificate of --tls-key)',
  ]);
  assert.deepEqual(errorsOf({ ...DROP_IN, tlsCert: 'nowhere.pem', tlsKey: 'nowhere.key' }), [
    '--tls-cert: "nowhere.pem" cannot be read: the file does not exist',
    '--tls-key: "nowhere.key" cannot be read: the file does not exist',
  ]);
});

test('the address for Envoy requires its limits', () => {
  const errors = errorsOf({ ...DROP_IN, redis: 'redis://localhost', rlsListen: '127.0.0.1:8081' });
  assert.match(errors.join(), /^--envoy-config: /);
});

test('a folder without limits causes a warning, because all requests are allowed', () => {
  const envoyConfig = temporaryFolder('limits');
  const result = loadFromFlags({ envoyConfig, redis: 'redis://localhost', env: {} });
  assert.deepEqual('warnings' in result && result.warnings, [
    `--envoy-config: there are no limits in ${envoyConfig}, so all requests are allowed`,
  ]);
});
