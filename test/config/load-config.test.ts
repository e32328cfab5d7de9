/** Tests the defaults, the normalized values and the errors of loaded configurations. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { Config } from '../../src/config/config.ts';
import { formatConfigError } from '../../src/config/config-errors.ts';
import { loadConfig, loadConfigFile, MAX_CONFIG_BYTES } from '../../src/config/load-config.ts';
import { defaultsOf } from '../../src/config/reading/config-reader.ts';
import { upstreamSettings } from '../../src/config/schema/upstreams.ts';
import { SMALL } from '../support/inputs/config-fixtures.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';

function errorsOf(text: string, env: Record<string, string> = {}): string[] {
  const result = loadConfig(text, 'f', env);
  return 'errors' in result ? result.errors.map(formatConfigError) : [];
}

function configOf(text: string, env: Record<string, string> = {}): Config {
  const result = loadConfig(text, 'f', env);
  assert.ok(
    'config' in result,
    'errors' in result ? result.errors.map(formatConfigError).join('\n') : '',
  );
  return result.config;
}

/** Only `line:column` of each error. */
const placesOf = (text: string, env?: Record<string, string>): string[] =>
  errorsOf(text, env).map((error) => error.split(':').slice(1, 3).join(':'));

test('the smallest file gets the defaults of the schema, in the units of the code', () => {
  const config = configOf(SMALL);
  assert.deepEqual(config.listen, { host: '127.0.0.1', port: 8080 });
  assert.deepEqual(config.admin, {
    listen: { host: '127.0.0.1', port: 9088 },
    token: undefined,
    tokens: new Map(),
  });
  const { headersTimeoutMs, maxHeaderBytes, maxBodyBytes, maxConnectionsPerClient } = config.server;
  assert.deepEqual([headersTimeoutMs, maxHeaderBytes, maxBodyBytes], [10_000, 16_384, undefined]);
  assert.equal(maxConnectionsPerClient, 2_500, 'a quarter of maxConnections');
  assert.deepEqual(
    [config.startupTimeoutMs, config.shutdownDelayMs, config.trustedProxies, config.redis],
    [undefined, 0, [], undefined],
  );
  const upstream = config.upstreams.get('api');
  assert.deepEqual(upstream, {
    ...defaultsOf(upstreamSettings.settings),
    name: 'api',
    servers: ['http://127.0.0.1:3000'],
  });
  assert.deepEqual(
    [upstream?.timeoutMs, upstream?.ejectAfter, upstream?.tls],
    [600_000, 5, undefined],
  );
});

test('a configuration is deeply frozen', () => {
  const config = configOf(SMALL);
  assert.ok(
    Object.isFrozen(config) &&
      Object.isFrozen(config.server) &&
      Object.isFrozen(config.routes[0]?.match),
  );
  assert.ok(Object.isFrozen(config.limits.get('per-client')?.key));
});

test('limits are shared through Redis by default if there is a redis block', () => {
  const redis = 'redis: { url: redis://127.0.0.1 }\n';
  assert.equal(configOf(SMALL).limits.get('per-client')?.sharing, 'local');
  assert.equal(configOf(redis + SMALL).limits.get('per-client')?.sharing, 'redis');
  assert.equal(
    configOf(`${redis}${SMALL}    sharing: local\n`).limits.get('per-client')?.sharing,
    'local',
  );
});

const CUSTOMERS = `
data: counters
admin: { listen: 0.0.0.0:9088, tokens: { billing: secret-of-billing } }
jwt: { jwks: https://id.example.com/jwks.json, issuer: https://id.example.com/, audience: api }
block: [203.0.113.0/24, "header:x-api-key=sk-stolen", "jwt:sub=42"]
upstreams: { api: { servers: [http://127.0.0.1:3000] } }
routes:
  - { match: { path: /usage }, usage: [monthly] }
  - { upstream: api, limits: [monthly, per-address] }
limits:
  monthly:
    key: jwt:sub
    rate: [1000/1mo, 100/1d, 10/1m]
    plan: jwt:plan
    plans: { pro: { rate: 100000/1mo }, enterprise: { unlimited: true } }
    calendar: { timeZone: Europe/Berlin, firstDay: 15 }
  per-address: { key: ip, rate: 300/1m, plans: { pro: { rate: 1000/1m }, enterprise: {} } }
`;

test('limits with plans determine what identifies a customer, and share where the plan is', () => {
  const loaded = loadConfig(CUSTOMERS, 'f', {});
  assert.ok('config' in loaded, JSON.stringify(loaded));
  const { config, warnings } = loaded;
  assert.deepEqual(warnings, []);
  assert.deepEqual(config.customers, [{ kind: 'jwt', name: 'sub' }]);
  assert.deepEqual(config.limits.get('per-address')?.plan, [{ kind: 'jwt', name: 'plan' }]);
  assert.deepEqual(config.block[0], { source: { kind: 'ip' }, value: '203.0.113.0/24' });
  const calendars = config.limits.get('monthly')?.rates.map(({ calendar }) => calendar);
  assert.deepEqual(calendars, ['mo', 'd', undefined]);
});

test('a concurrency limit gets its lease time', () => {
  const config = configOf(SMALL.replace('rate: 100/1m', 'algorithm: concurrency\n    max: 3'));
  const limit = config.limits.get('per-client');
  assert.ok(limit?.algorithm === 'concurrency');
  assert.deepEqual([limit.max, limit.permitTtlMs], [3, 30_000]);
});

test('methods, hosts, header names, addresses and blocks are normalized to one spelling', () => {
  const match = 'match: { method: [get, LIST, BREW], host: "*.EXAMPLE.com" }\n    upstream';
  const config = configOf(
    `trustedProxies: ["2001:DB8:0::/32", 10.0.0.1]\n${SMALL.replace('upstream: api', `${match}: api`).replace('key: ip', 'key: header:X-Api-Key')}`,
  );
  assert.deepEqual(config.routes[0]?.match, {
    hosts: ['*.example.com'],
    pathPatterns: undefined,
    methods: ['GET', 'LIST', 'BREW'],
    pathMode: 'loose',
  });
  assert.deepEqual(config.limits.get('per-client')?.key, [[{ kind: 'header', name: 'x-api-key' }]]);
  assert.deepEqual(config.trustedProxies, ['2001:db8::/32', '10.0.0.1/32']);
});

test('all invalid settings are reported in the order of the file, and then contradictions', () => {
  const text = `listen: nowhere
headers: drft
upstreams:
  api: { servers: [ftp://127.0.0.1], timeout: 1x }
routes:
  - upstream: apu
    limits: [per-client, per-user]
limits:
  per-client: { key: ip, rate: [1/1s, 5/1s] }
`;
  assert.deepEqual(placesOf(text), ['1:9', '2:10', '4:20', '4:47']);
  const valid = text
    .replace('nowhere', '127.0.0.1:1')
    .replace('drft', 'draft')
    .replace('ftp', 'http')
    .replace('1x', '1s');
  assert.deepEqual(placesOf(valid), ['6:15', '7:26', '9:39']);
});

test('a mistake causes only one error', () => {
  const once = (text: string): void =>
    assert.equal(errorsOf(text).length, 1, errorsOf(text).join('\n'));
  // A misspelled heading does not make its section missing or the names in it unknown.
  once(SMALL.replace('limits:\n  per', 'limts:\n  per'));
  once(SMALL.replace('upstreams:', 'upstream:'));
  once(SMALL.replace('routes:', 'route:'));
  once(`reddis: { url: redis://127.0.0.1 }\n${SMALL}    sharing: redis\n`);
  // A section of the wrong type, or an unreadable entry, does not make names unknown.
  once(SMALL.replace(/limits:\n {2}per.*/s, 'limits: none\n'));
  once(SMALL.replace('rate: 100/1m', 'rate: 100'));
  once(SMALL.replace('  per-client:', '  per client:'));
  // A renamed limit is not reported as both unknown and unused.
  once(SMALL.replace('[per-client]', '[per-user]'));
  // A misspelled key of a route hides the names that it uses.
  once(SMALL.replace('limits: [', 'limit: ['));
  // An invalid admin block is not also reported as open.
  once(`admin: { listen: 0.0.0.0:9088, tokn: x }\n${SMALL}`);
});

test('references to an invalid entry are not reported as unknown', () => {
  const text = SMALL.replace('[http://127.0.0.1:3000]', '[nonsense]').replace(
    'rate: 100/1m',
    'rate: never',
  );
  assert.deepEqual(placesOf(text), ['3:15', '10:11']);
});

test('a syntax error is reported alone, because it can make everything else look wrong', () => {
  assert.deepEqual(placesOf(`listne: x\n${SMALL}}\nnot: { known: [\n`), ['12:1']);
});

test('an unclosed quote is reported where it begins', () => {
  assert.deepEqual(errorsOf(`${SMALL}headers: "draft\n`), ['f:11:10: this " is never closed']);
});

test('a syntax error does not quote the file', () => {
  const errors = errorsOf(`admin: { token: *hunter2 }\n${SMALL}`).concat(
    errorsOf(`admin:\n  token: "hunter2\n`),
  );
  assert.equal(errors.length, 2);
  assert.ok(!errors.join().includes('hunter2'));
});

test('anchors, aliases and merge keys work; own keys override merged ones', () => {
  const config = configOf(`upstreams:
  a: &defaults { servers: &list [http://127.0.0.1:1], timeout: 1s, retries: 3 }
  b: { <<: *defaults, timeout: 2s }
  c: { <<: [{ retries: 0 }, *defaults] }
  d: { servers: *list }
routes:
  - { match: { path: /a }, upstream: a }
  - { match: { path: /b }, upstream: b }
  - { match: { path: /c }, upstream: c }
  - { upstream: d }
`);
  const seen = [...config.upstreams.values()].map(({ servers, timeoutMs, retries }) => [
    servers[0],
    timeoutMs,
    retries,
  ]);
  assert.deepEqual(seen, [
    ['http://127.0.0.1:1', 1000, 3],
    ['http://127.0.0.1:1', 2000, 3],
    ['http://127.0.0.1:1', 1000, 0],
    ['http://127.0.0.1:1', 600_000, 1],
  ]);
});

test('an error behind an alias is reported once, where it is written', () => {
  const text = `upstreams:
  a: &a { servers: [http://127.0.0.1:1], timeout: soon }
  b: *a
routes:
  - { match: { path: /a }, upstream: a }
  - { upstream: b }
`;
  assert.deepEqual(placesOf(text), ['2:51']);
});

test('a file may start with a byte order mark and have CRLF line endings', () => {
  const file = join(temporaryFolder('config'), 'sluice.yaml');
  const placesIn = (text: string): string[] => {
    writeFileSync(file, `\uFEFF${text.replaceAll('\n', '\r\n')}`);
    const result = loadConfigFile(file, {});
    // A watcher compares this text with the file.
    assert.equal(result.text, readFileSync(file, 'utf8'));
    return 'errors' in result ? result.errors.map(({ line, column }) => `${line}:${column}`) : [];
  };

  assert.deepEqual(placesIn(SMALL), []);
  assert.deepEqual(placesIn(`headers: drft\n${SMALL}    cost: 0\n`), ['1:10', '12:11']);
});

test('a carriage return alone ends a line, also a comment', () => {
  configOf(`# A comment\r${SMALL.replaceAll('\n', '\r')}`);
  assert.deepEqual(placesOf(`# A comment\rheaders: drft\n${SMALL}`), ['2:10']);
});

test('a no-break space that breaks the syntax is named, and is valid within a value', () => {
  assert.deepEqual(errorsOf(`headers:\u00a0none\n${SMALL}`), [
    'f:1:9: this is a no-break space (replace it with an ordinary space)',
  ]);
  configOf('routes: [{ respond: { body: "10\u00a0kg" } }]');
});

test('empty documents around the configuration are ignored, but a second one is an error', () => {
  configOf(`---\n# From a template\n---\n${SMALL}---\n`);
  assert.deepEqual(placesOf(`${SMALL}---\n---\nheaders: none\n`), ['12:1']);
});

test('names such as constructor are valid', () => {
  const config = configOf(SMALL.replaceAll('per-client', 'constructor'));
  assert.ok(config.limits.has('constructor'));
  assert.deepEqual(placesOf(SMALL.replace('[per-client]', '[toString, per-client]')), ['6:14']);
  assert.deepEqual(placesOf(`__proto__: {}\n${SMALL}`), ['1:1']);
});

test('a missing file, a directory and a file that is too large are errors, not exceptions', () => {
  const directory = temporaryFolder('config');
  const errorsIn = (file: string): string[] => {
    const result = loadConfigFile(file, {});
    return 'errors' in result
      ? result.errors.map((error) => formatConfigError(error).replace(directory, 'D'))
      : [];
  };
  assert.deepEqual(errorsIn(join(directory, 'no.yaml')), [
    'D/no.yaml: cannot be read: the file does not exist',
  ]);
  assert.deepEqual(errorsIn(directory), ['D: cannot be read: it is a directory']);
  writeFileSync(join(directory, 'big.yaml'), `${SMALL}#${'x'.repeat(MAX_CONFIG_BYTES)}\n`);
  assert.deepEqual(errorsIn(join(directory, 'big.yaml')), [
    'D/big.yaml: cannot be read: it is larger than 8MiB',
  ]);
  assert.deepEqual(errorsIn('/dev/zero'), ['/dev/zero: cannot be read: it is larger than 8MiB']);
});

test('a message stays on one line and has no escape sequences', () => {
  assert.deepEqual(errorsOf(`"a\\nb\\e[2J\\u202E": 1\n${SMALL}`), [
    'f:1:1: unknown key "a\\u000ab\\u001b[2J\\u202e" (valid keys here: listen, workers, tls, ' +
      'admin, forwardAuth, rateLimitService, trustedProxies, clientIpHeader, requestIdHeader, ' +
      'geoip, ipv6Prefix, headers, server, startupTimeout, shutdownDelay, shutdownTimeout, ' +
      'log, memory, data, redis, peers, etcd, tracing, jwt, customers, block, exempt, ' +
      'upstreams, routes, limits)',
  ]);
  assert.match(
    errorsOf(`headers: "dr\\u2028ft\\e"\n${SMALL}`).join('|'),
    /^f:1:10: "[\x20-\x7e]+" is not a valid value/,
  );
});

test('a large valid file loads in reasonable time', () => {
  const overrides = Array.from(
    { length: 2_000 },
    (_, i) => `      - { key: "10.0.${i >> 8}.${i & 255}", rate: ${i + 1}/1m }`,
  );
  const config = configOf(`${SMALL}    overrides:\n${overrides.join('\n')}\n`);
  assert.equal(config.limits.get('per-client')?.overrides.length, 2_000);
});
