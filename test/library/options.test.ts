/** Tests how the library reads options and configuration files. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { fileSettings } from '../../src/config/schema/file.ts';
import type { Setting, Settings } from '../../src/config/schema/setting.ts';
import { readOptions } from '../../src/library/options.ts';
import type { Logger, RedisClient } from '../../src/library/types/index.d.ts';
import { readPage } from '../support/docs/markdown.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';

const REDIS = 'redis://127.0.0.1:6379';

/** Options as written in JavaScript, where no compiler checks them. */
function errorOf(options: object): string {
  try {
    warningsOf(options);
  } catch (error) {
    assert.ok(error instanceof TypeError);
    return error.message;
  }
  return '';
}

function warningsOf(options: object): readonly string[] {
  const lines: string[] = [];
  const log = (_fields: object, message: string): unknown => lines.push(message);
  readOptions(
    { logger: { debug: log, info: log, warn: log, error: log } satisfies Logger, ...options },
    {},
  );
  return lines;
}

describe('options of a limiter', () => {
  it('refuse an undefined field of a condition, which would widen it', () => {
    const rate = '100/1m';
    const fields = { path: undefined, method: 'GET' };
    assert.match(errorOf({ rate, except: fields }), /^except\.path: is undefined/);
    assert.match(errorOf({ limits: { a: { rate, match: [fields] } } }), /^limits\.a\.match\.path/);
    assert.equal(errorOf({ rate, except: undefined }), '');
  });

  it('have the defaults of the configuration file, and count by address', () => {
    const { config, names, shared } = readOptions({ rate: '100/1m' }, {});
    assert.deepEqual([names, shared], [['default'], undefined]);
    const limit = config.limits.get('default');
    assert.deepEqual(limit?.key, [[{ kind: 'ip' }]]);
    assert.deepEqual(limit?.rates, [{ count: 100, windowMs: 60_000 }]);
    assert.equal(limit?.onFailure, 'local');
    assert.equal(config.headers, 'draft');
  });

  it('apply to all limits if they are beside them', () => {
    const { config, names } = readOptions(
      {
        onFailure: 'deny',
        limits: { a: { rate: '1/1s' }, b: { rate: '2/1s', onFailure: 'allow' } },
      },
      {},
    );
    assert.deepEqual(names, ['a', 'b']);
    assert.deepEqual(
      [...config.limits.values()].map(({ onFailure, sharing }) => [onFailure, sharing]),
      [
        ['deny', 'local'],
        ['allow', 'local'],
      ],
    );
  });

  it('are not searched for variables', () => {
    // biome-ignore lint/suspicious/noTemplateCurlyInString: a password
    const redis = { url: REDIS, password: 'a${HOME}b' };
    assert.equal(
      readOptions({ name: 'api', rate: '1/1s', redis }, {}).config.redis?.password,
      redis.password,
    );
  });

  it('have errors with the name of the setting and the fix', () => {
    assert.equal(
      errorOf({ rate: '100' }),
      'rate: "100" is not a rate (use count/window, such as 100/1m, 10/1s or 1000/1mo)',
    );
    assert.match(
      errorOf({ rate: '1/1s', windowMs: 1, skip: () => true }),
      /^unknown key "windowMs".*\nunknown key "skip"/,
    );
    assert.match(
      errorOf({ limits: { a: { rate: '1/1s' }, b: {} } }),
      /^limits\.b: .* requires a rate/,
    );
    assert.match(errorOf({ name: 'api', rate: '1/1s', redis: 'localhost' }), /^redis\.url: /);
    assert.match(errorOf({ name: 'api', rate: '1/1s', redis: null }), /^redis: redis has no value/);
  });

  it('need a name for what is shared', () => {
    assert.match(errorOf({ rate: '1/1s', redis: REDIS }), /^name: missing \(/);
    assert.equal(errorOf({ limits: { api: { rate: '1/1s' } }, redis: REDIS }), '');
    assert.match(
      errorOf({ name: 'shop', limits: { api: { rate: '1/1s' } } }),
      /^name: has no effect/,
    );
  });

  it('cause a warning if the URL of Redis is undefined', () => {
    assert.deepEqual(warningsOf({ name: 'api', rate: '1/1s', redis: undefined }), [
      'redis is not set: this process does not share its counters',
    ]);
    assert.deepEqual(warningsOf({ name: 'api', rate: '1/1s' }), []);
    assert.deepEqual(warningsOf({ name: 'api', rate: '1/1s', redis: REDIS }), []);
  });

  it('can be a client of ioredis, which stays untouched', () => {
    const client = new Redis('rediss://u:p%2F@redis.test:7000/3', {
      lazyConnect: true,
      tls: { ca: 'x' },
    });
    const { redis } = readOptions({ name: 'api', rate: '1/1s', redis: client }, {}).config;
    assert.deepEqual(redis?.url?.address, { host: 'redis.test', port: 7000 });
    assert.deepEqual([redis?.url?.database, redis?.username, redis?.password], [3, 'u', 'p/']);
    assert.deepEqual([redis?.tls, redis?.timeoutMs, client.status], [{ ca: 'x' }, 500, 'wait']);
    assert.match(
      errorOf({ name: 'api', rate: '1/1s', redis: { options: {}, isCluster: true } }),
      /^redis: only clients/,
    );
  });

  it('can be a client of node-redis', () => {
    const accessOf = (options: object) => {
      const client = { isOpen: false, options };
      const { redis } = readOptions({ name: 'api', rate: '1/1s', redis: client }, {}).config;
      const { address, database } = redis?.url ?? {};
      return { ...address, database, password: redis?.password, tls: redis?.tls };
    };
    const socket = { host: 'redis.test', port: 7000, tls: true, ca: 'x', keepAlive: 5000 };
    const expected = { host: 'redis.test', port: 7000, database: 3, password: 'p/' };
    assert.deepEqual(accessOf({ socket, database: 3, password: 'p/' }), {
      ...expected,
      tls: { ca: 'x' },
    });
    assert.deepEqual(accessOf({ url: 'redis://:p%2F@redis.test:7000/3' }), {
      ...expected,
      tls: undefined,
    });
    assert.partialDeepStrictEqual(accessOf({}), { host: 'localhost', port: 6379 });
  });

  it('can be a client on a Unix socket, with its database and password', () => {
    const path = '/run/redis.sock';
    const clients = [
      new Redis(path, { lazyConnect: true, db: 3, password: 'p' }),
      { isOpen: false, options: { socket: { path }, database: 3, password: 'p' } },
    ];
    for (const client of clients) {
      const { redis } = readOptions({ name: 'api', rate: '1/1s', redis: client }, {}).config;
      assert.deepEqual(redis?.url?.address, { host: `unix:${path}`, port: 0 });
      assert.deepEqual([redis?.url?.database, redis?.password], [3, 'p']);
    }
  });

  it('name the reason if a client cannot be used', () => {
    const errorWith = (redis: object): string => errorOf({ name: 'api', rate: '1/1s', redis });
    assert.match(errorWith({ isOpen: false }), /only clients of a single server/);
    assert.match(errorWith({ options: { credentialsProvider: {} } }), /credentialsProvider/);
  });

  it('share counters if they have the same Redis', () => {
    const sharedOf = (redis: string, name: string): string | undefined =>
      readOptions({ name, rate: '1/1s', redis }, {}).shared;
    assert.equal(sharedOf(REDIS, 'a'), sharedOf(REDIS, 'b'));
    assert.notEqual(sharedOf(REDIS, 'a'), sharedOf(`${REDIS}/1`, 'a'));
  });
});

describe('the options of a Redis client', () => {
  const ioredis = (options: object) => new Redis({ lazyConnect: true, ...options });
  const nodeRedis = (options: object) => ({ isOpen: false, options });
  const optionsWith = (redis: RedisClient) => ({ name: 'api', rate: '1/1s', redis }) as const;
  const read = (redis: RedisClient) => readOptions(optionsWith(redis), {});

  for (const [name, clientWith] of Object.entries({ ioredis, 'node-redis': nodeRedis })) {
    it(`put the keyPrefix of ${name} before the prefix of Sluice`, () => {
      const prefixOf = (keyPrefix: unknown) =>
        read(clientWith({ keyPrefix })).config.redis?.keyPrefix;
      const prefixes = [undefined, '', 'staging:', Buffer.from('staging:')].map(prefixOf);
      assert.deepEqual(prefixes, ['sluice', 'sluice', 'staging:sluice', 'staging:sluice']);

      const [one, other] = ['a:', 'b:'].map((keyPrefix) => read(clientWith({ keyPrefix })).shared);
      assert.notEqual(one, other);
    });

    it(`cannot have a keyPrefix of ${name} that changes the hash slot`, () => {
      for (const keyPrefix of ['{app}:', 'app{', '{}']) {
        const error = errorOf(optionsWith(clientWith({ keyPrefix })));
        assert.match(error, /^redis: .* would change the hash slot .*duplicate/);
      }
    });

    it(`cause a warning if a gateway cannot have the keyPrefix of ${name}`, () => {
      const warningsWith = (keyPrefix: string) =>
        warningsOf(optionsWith(clientWith({ keyPrefix })));
      assert.deepEqual(warningsWith('a'.repeat(58)), []);
      for (const keyPrefix of ['app/', 'a'.repeat(59)]) {
        assert.match(warningsWith(keyPrefix).join(), /^a gateway cannot share these counters/);
      }
    });
  }

  it('cause a warning if they change the way to the server, but are not copied', () => {
    const warningsWith = (redis: RedisClient) => warningsOf(optionsWith(redis));
    assert.deepEqual(warningsWith(ioredis({ Connector: class {} })), [
      'the limiter ignores options of the Redis client: Connector',
    ]);
    assert.deepEqual(warningsWith(nodeRedis({ socket: { lookup() {}, localAddress: '::1' } })), [
      'the limiter ignores options of the Redis client: socket.lookup, socket.localAddress',
    ]);
    assert.deepEqual(warningsWith(ioredis({ family: 6, maxRetriesPerRequest: null })), []);
    assert.deepEqual(warningsWith(nodeRedis({ socket: { keepAlive: true } })), []);
  });

  it('keep the restrictions of TLS', () => {
    const tls = { minVersion: 'TLSv1.3', ciphers: 'HIGH', crl: 'x', secureContext: {} };
    for (const client of [ioredis({ tls }), nodeRedis({ socket: { tls: true, ...tls } })]) {
      assert.deepEqual(read(client).config.redis?.tls, tls);
    }
  });
});

describe('a configuration file', () => {
  const directory = temporaryFolder('library');
  const read = (text: string, env: Record<string, string> = {}) => {
    const path = join(directory, 'sluice.yaml');
    writeFileSync(path, text);
    return readOptions(path, env);
  };
  const GATEWAY = `
tls: { certificates: [{ cert: /missing.pem, key: /missing.pem }] }
admin: { listen: 0.0.0.0:9088, token: \${SLUICE_ADMIN_TOKEN} }
redis: { url: \${SLUICE_REDIS_URL} }
upstreams: { shop: { servers: [http://127.0.0.1:3000] } }
routes: [{ upstream: shop, limits: [per-client] }]
limits:
  per-client: { key: ip, rate: 100/1m }
`;

  it('needs neither the secrets nor the certificates of the gateway', () => {
    const { config, names } = read(GATEWAY, { SLUICE_REDIS_URL: REDIS });
    assert.deepEqual([names, config.redis?.url?.address.port], [['per-client'], 6379]);
    assert.throws(
      () => read(GATEWAY),
      /^TypeError: .*sluice\.yaml:4:15: the environment variable SLUICE_REDIS_URL is not set/,
    );
    const two = read('limits: { a: { key: ip, rate: 1/1s }, b: { key: global, rate: 1/1s } }');
    assert.deepEqual([two.names, [...two.config.limits.keys()]], [[], ['a', 'b']]);
  });

  it('has the names that the gateway reads, also if they look like numbers', () => {
    const { config } = read(`
customers: header:x-api-key
limits:
  1.0: { key: header:x-api-key, rate: 2/1h, plans: { 2026.10: { rate: 8/1h }, 007: { rate: 9/1h } } }
`);
    assert.deepEqual([...(config.limits.get('1.0')?.plans.keys() ?? [])], ['2026.10', '007']);
  });

  it('can use an anchor many times, also an anchor within the settings of the gateway', () => {
    const copies = Array.from({ length: 200 }, (_, i) => `  l${i}: { <<: *base }`);
    const { config } = read(`
routes: [&base { key: param:tenant, rate: 2/1h }]
limits:
${copies.join('\n')}
`);
    assert.equal(config.limits.size, 200);
  });

  it('has the timeout of the library for Redis, unless it sets a timeout', () => {
    const timeoutOf = (redis: string): number | undefined =>
      read(`${redis}\nlimits: { a: { key: ip, rate: 1/1s } }`).config.redis?.timeoutMs;

    assert.equal(timeoutOf(`redis: { url: "${REDIS}" }`), 500);
    assert.equal(timeoutOf(`<<: { redis: { url: "${REDIS}" } }`), 500);
    assert.equal(timeoutOf(`redis: { url: "${REDIS}", <<: { timeout: 1s } }`), 1000);
  });

  it('is refused with the errors of the gateway', () => {
    const limits = 'limits: { a: { key: ip, rate: 1/1s } }\n';
    const path = join(directory, 'sluice.yaml');
    for (const [content, message] of [
      [`${limits}redsi: { url: "${REDIS}" }`, /:2:1: unknown key "redsi" \(did you mean "redis"/],
      [`${limits}${limits}`, /:2:1: "limits" is already set above/],
      [`${limits}redis: { url: "redis://:hunter2@host }`, /:2:15: this " is never closed$/],
      [`${limits}redis:`, /:2:1: redis has no value/],
      ['', /the configuration is empty/],
      ['- a', /:1:1: expected/],
      [Buffer.from(`${limits}# Müller`, 'latin1'), /sluice\.yaml: .*save it as UTF-8/],
    ] as const) {
      writeFileSync(path, content);
      assert.throws(() => readOptions(path, {}), { name: 'TypeError', message });
    }
  });
});

describe('the published types', () => {
  const text = readPage('src/library/types/index.d.ts').text;
  /** The names of the properties of an interface. */
  const propertiesOf = (name: string): string[] => {
    const [, body = ''] =
      new RegExp(`^export interface ${name} .*?\\{\\n(.*?)^\\}`, 'ms').exec(text) ?? [];
    return [...body.matchAll(/^ {2}readonly (\w+)\??:/gm)]
      .map(([, property = '']) => property)
      .sort();
  };
  const settingsOf = (setting: Setting | undefined): Settings => {
    assert.ok(setting?.kind === 'section' || setting?.kind === 'map');
    return setting.kind === 'section' ? setting.settings : settingsOf(setting.entry);
  };
  const file = settingsOf(fileSettings);

  it('have all settings of the file that apply to applications', () => {
    /**
     * `sharing` follows from the options. The others need the response, or the record of a
     * customer.
     */
    const gateway = ['sharing', 'cost', 'allowUnmetered', 'reserve', 'plan', 'follow'];
    const expected = (settings: Settings, omitted: readonly string[] = []): string[] =>
      Object.keys(settings)
        .filter((name) => !omitted.includes(name))
        .sort();
    assert.deepEqual(propertiesOf('LimitOptions'), expected(settingsOf(file['limits']), gateway));
    assert.deepEqual(propertiesOf('RedisOptions'), expected(settingsOf(file['redis'])));
    assert.deepEqual(
      propertiesOf('PeersOptions'),
      expected(settingsOf(file['peers']), ['transport', 'interval', 'fanout', 'leaders']),
    );
  });
  it('have their words', () => {
    const limit = settingsOf(file['limits']);
    for (const name of ['algorithm', 'lease', 'onFailure', 'mode', 'whenMissing']) {
      const setting = limit[name];
      assert.ok(setting?.kind === 'value');
      const [, type = ''] = new RegExp(`^ {2}readonly ${name}\\?: (.*);$`, 'm').exec(text) ?? [];
      assert.deepEqual(
        type.replaceAll("'", '').split(' | ').sort(),
        [...(setting.rule.words ?? [])].sort(),
      );
    }
  });
});

describe('circular settings', () => {
  it('are invalid in options', () => {
    const loop: Record<string, unknown> = {};
    Object.assign(loop, { left: loop, right: [loop] });

    for (const options of [
      { rate: loop },
      { limits: loop },
      { name: 'api', rate: '1/1s', redis: loop },
      { name: 'api', rate: '1/1s', peers: loop },
    ]) {
      assert.match(errorOf(options), /values are nested too deeply/);
    }
  });

  it('are invalid in a file, with a position', () => {
    const directory = temporaryFolder('options');
    const path = join(directory, 'sluice.yaml');

    for (const [line, message] of [
      ['limits: &a { api: *a }', /sluice\.yaml:2:14: unknown key "api"/],
      ['limits: &a { <<:  *a }', /sluice\.yaml:2:19: this alias refers to itself/],
    ] as const) {
      writeFileSync(path, `headers: none\n${line}\n`);
      assert.throws(() => readOptions(path, {}), { name: 'TypeError', message });
    }
  });

  it('are not suspected if an anchor is defined again within its own value', () => {
    const directory = temporaryFolder('options');
    const path = join(directory, 'sluice.yaml');

    writeFileSync(path, 'limits: &a { one: &a { key: ip, rate: 1/1s }, two: *a }');
    assert.deepEqual([...readOptions(path, {}).config.limits.keys()], ['one', 'two']);
  });
});
