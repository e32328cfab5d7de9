/** The `redis` block, and the files that it names. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it, test } from 'node:test';
import type { RedisConfig } from '../../src/config/config.ts';
import { formatConfigError } from '../../src/config/config-errors.ts';
import { loadConfig } from '../../src/config/load-config.ts';
import type { Certificates } from '../support/inputs/certificates.ts';
import { createCertificates } from '../support/inputs/certificates.ts';
import { SMALL } from '../support/inputs/config-fixtures.ts';

function load(redis: object, file = 'f.yaml') {
  return loadConfig(`redis: ${JSON.stringify(redis)}\n${SMALL}`, file, {});
}

function redisOf(redis: object, file?: string): RedisConfig {
  const result = load(redis, file);
  assert.ok(
    'config' in result,
    'errors' in result ? result.errors.map(formatConfigError).join('\n') : '',
  );
  assert.ok(result.config.redis);
  return result.config.redis;
}

function errorsOf(redis: object, file?: string): readonly string[] {
  const result = load(redis, file);
  return 'errors' in result ? result.errors.map(({ path, message }) => `${path}: ${message}`) : [];
}

test('one server: address, credentials and database come from the URL', () => {
  const { url, username, password, tls } = redisOf({ url: 'redis://u%40x:p%3a%2F@[::1]/7' });
  assert.deepEqual([url?.address, url?.database], [{ host: '::1', port: 6379 }, 7]);
  assert.deepEqual([username, password, tls], ['u@x', 'p:/', undefined]);
  assert.deepEqual(redisOf({ url: 'redis://:only@h:1' }).password, 'only');
  assert.deepEqual(redisOf({ url: 'redis://h', username: 'u', password: 'p' }).username, 'u');
});

test('rediss:// enables TLS, in any case, with or without a tls block', () => {
  const nothing = {
    ca: undefined,
    cert: undefined,
    key: undefined,
    servername: undefined,
    verify: true,
  };
  assert.deepEqual(redisOf({ url: 'rediss://h' }).tls, nothing);
  assert.deepEqual(redisOf({ url: 'REDISS://h' }).tls, nothing);
  assert.deepEqual(redisOf({ url: 'rediss://h', tls: {} }).tls, nothing);
  assert.deepEqual(redisOf({ cluster: ['rediss://h'] }).tls, nothing);
  assert.deepEqual(redisOf({ sentinel: { name: 'm', nodes: ['h:1'] } }).tls, undefined);
  assert.deepEqual(redisOf({ sentinel: { name: 'm', nodes: ['h:1'] }, tls: {} }).tls, nothing);
});

test('a cluster: nodes, and credentials from the URL or the block', () => {
  const nodes = [
    { host: 'a', port: 1 },
    { host: 'b', port: 6379 },
  ];
  const inUrl = redisOf({ cluster: ['redis://a:1', 'redis://u:p@b/0'] });
  const beside = redisOf({ cluster: ['redis://a:1', 'redis://b'], username: 'u', password: 'p' });
  for (const { cluster, username, password } of [inUrl, beside]) {
    assert.deepEqual(
      [cluster?.map(({ address }) => address), username, password],
      [nodes, 'u', 'p'],
    );
  }
});

test('sentinels have credentials of their own', () => {
  const sentinel = { name: 'main', nodes: ['a:1', '[::1]:2'], username: 's', password: 'sp' };
  const {
    sentinel: read,
    username,
    password,
  } = redisOf({ sentinel, username: 'u', password: 'p' });
  const nodes = [
    { host: 'a', port: 1 },
    { host: '::1', port: 2 },
  ];
  assert.deepEqual(read, { name: 'main', nodes, username: 's', password: 'sp' });
  assert.deepEqual([username, password], ['u', 'p']);
});

test('a missing passwordFile must look like a path, because the start prints it', () => {
  for (const passwordFile of ['pw#SECRET1', 'hunter2', '/k3Jd+x9Q==']) {
    assert.deepEqual(errorsOf({ url: 'redis://h', passwordFile }), [
      'redis/passwordFile: no file has this name, which looks like the password itself',
    ]);
  }
  for (const passwordFile of ['./pw#1', 'redis-password.txt', 'secrets/Redis1']) {
    assert.ok(redisOf({ url: 'redis://h', passwordFile }).passwordFile);
  }
});

test('passwordFile replaces password, and need not exist', () => {
  const file = { url: 'redis://h', username: 'u', passwordFile: '/missing/password' };
  assert.equal(redisOf(file).passwordFile, '/missing/password');
  assert.deepEqual(errorsOf({ ...file, password: 'p' }), [
    'redis/passwordFile: password and passwordFile are both set',
  ]);
  assert.deepEqual(errorsOf({ url: 'redis://:p@h', passwordFile: 'file' }), [
    'redis/passwordFile: the URL has credentials, but redis.passwordFile is set, too',
  ]);
});

test('a single server may be on a Unix socket', () => {
  for (const url of ['unix:/run/r.sock', 'unix:///run/r.sock']) {
    assert.deepEqual(redisOf({ url }).url?.address, { host: 'unix:/run/r.sock', port: 0 });
  }
  for (const url of ['unix:r.sock', 'unix://user:secret@/run/r.sock', 'unix:/run/r.sock?db=1']) {
    assert.deepEqual(errorsOf({ url }), [
      'redis/url: the Redis URL is not the address of a Unix socket',
    ]);
  }
  assert.deepEqual(errorsOf({ cluster: ['unix:/run/r.sock'] }), [
    'redis/cluster/0: Redis Cluster does not support Unix sockets',
  ]);
});

test('an invalid part neither hides other errors nor causes false ones', () => {
  assert.deepEqual(errorsOf({ url: 'http://h', tls: { cert: '' } }), [
    'redis/url: the Redis URL must start with redis:// or rediss://',
    'redis/tls/cert: "" is not a valid file path',
  ]);
  assert.deepEqual(errorsOf({ ulr: 'redis://h' }), ['redis: unknown key "ulr"']);
});

describe('files', () => {
  let files: Certificates;
  let config: string;
  before(async () => {
    files = await createCertificates();
    config = join(files.dir, 'sluice.yaml');
  });
  after(() => files.remove());
  const withTls = (tls: object): object => ({ url: 'rediss://h', tls });

  it('are read at load, relative to the configuration', () => {
    const { tls } = redisOf(
      withTls({ ca: 'ca.pem', cert: files.cert, key: 'server.key', servername: 'r.x' }),
      config,
    );
    assert.match(tls?.ca ?? '', /BEGIN CERTIFICATE/);
    assert.match(tls?.cert ?? '', /BEGIN CERTIFICATE/);
    assert.match(tls?.key ?? '', /PRIVATE KEY/);
    assert.equal(tls?.servername, 'r.x');
  });

  it('are required in pairs', () => {
    assert.deepEqual(errorsOf(withTls({ cert: 'server.pem' }), config), [
      'redis/tls/cert: cert is set, but key is missing',
    ]);
    assert.deepEqual(errorsOf(withTls({ key: 'server.key' }), config), [
      'redis/tls/key: key is set, but cert is missing',
    ]);
    assert.deepEqual(errorsOf(withTls({ cert: 'ca.pem', key: 'server.key' }), config), [
      'redis/tls/key: the key does not match the certificate',
    ]);
  });

  it('must have the right content', () => {
    writeFileSync(
      join(files.dir, 'cut.pem'),
      '-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n',
    );
    writeFileSync(join(files.dir, 'locked.key'), '-----BEGIN ENCRYPTED PRIVATE KEY-----\n');
    assert.deepEqual(
      errorsOf(withTls({ ca: 'server.key', cert: 'cut.pem', key: 'locked.key' }), config),
      [
        'redis/tls/ca: "server.key" contains no PEM certificate',
        'redis/tls/cert: "cut.pem" contains an invalid certificate in line 1',
        'redis/tls/key: "locked.key" contains an encrypted key, which is not supported',
      ],
    );
    assert.deepEqual(errorsOf(withTls({ ca: '/dev/zero' })), [
      'redis/tls/ca: "/dev/zero" cannot be read: it is not a regular file',
    ]);
  });
});
